import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import type { Browser, BrowserContextOptions, Locator, Page } from 'playwright-core';
import type { ClusterNode } from '../processes/cluster-node.ts';
import { DEADLINE_MS, until } from '../until.ts';

/** If a page parses this as HTML, the text disappears and the browser reports a policy violation. */
export const MARKUP = `<img src=x onerror="alert('x')">&amp;`;

const AXE = readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');
const SERIOUS_VIOLATIONS = `async (options) =>
  (await axe.run({ resultTypes: ['violations'], preload: false, ...options }))
  .violations.filter(({ impact }) => impact === 'serious' || impact === 'critical')
  .flatMap(({ id, nodes }) => nodes.map(({ html, failureSummary }) => id + ': ' + html + ' ' + failureSummary))`;

export const DESKTOP = { width: 1440, height: 900 };
export const PHONE = { width: 390, height: 800 };

export function consoleUrl({ port, keys }: ClusterNode): string {
  return `${keys.length > 0 ? 'https' : 'http'}://127.0.0.1:${port + 1000}/`;
}

/** A page in a new browser session. Disposal fails after a script error, CSP violation or external request. */
export class Tab {
  readonly page: Page;
  readonly requests: string[] = [];
  private readonly base: string;
  private readonly problems: string[] = [];

  private constructor(page: Page, base: string) {
    this.page = page;
    this.base = base;
    page.setDefaultTimeout(DEADLINE_MS);
    page.on('request', (request) => this.requests.push(request.url()));
    page.on('pageerror', (error) => this.problems.push(String(error.stack)));
    page.on('console', (message) => {
      if (message.type() === 'error' && !message.text().startsWith('Failed to load resource'))
        this.problems.push(message.text());
    });
  }

  static async open(browser: Browser, base: string, path = '', options: BrowserContextOptions = {}): Promise<Tab> {
    const permissions = ['clipboard-read', 'clipboard-write'];
    const page = await browser.newPage({
      viewport: DESKTOP,
      ignoreHTTPSErrors: true,
      reducedMotion: 'reduce',
      permissions,
      ...options,
    });
    const tab = new Tab(page, base);
    await tab.go(path);
    return tab;
  }

  async go(path: string): Promise<void> {
    await this.page.goto(this.base + path);
  }

  get dialog(): Locator {
    return this.page.locator('dialog');
  }

  card(name: string): Locator {
    return this.page.getByRole('region', { name, exact: true });
  }

  row(hasText: string): Locator {
    return this.page.locator('tbody tr', { hasText });
  }

  button(name: string, within: Page | Locator = this.page): Locator {
    return within.getByRole('button', { name, exact: true });
  }

  link(name: string, within: Page | Locator = this.page): Locator {
    return within.getByRole('link', { name, exact: true });
  }

  async text(within = this.page.locator('body')): Promise<string> {
    return (await within.allInnerTexts()).join('\n');
  }

  async sees(text: string | RegExp, within?: Locator): Promise<void> {
    let shown = '';
    const isShown = async (): Promise<boolean> => {
      shown = await this.text(within);
      return typeof text === 'string' ? shown.includes(text) : text.test(shown);
    };
    await until(`the page shows ${text}`, isShown, { state: () => `${shown.slice(0, 1500)}\n${this.problems}` });
  }

  /** Waits until the event list has exactly these namespaces, from the top. */
  async lists(namespaces: readonly string[]): Promise<void> {
    let shown: string[] = [];
    const matches = async (): Promise<boolean> => {
      shown = await this.page.locator('td[data-label=Namespace]').allTextContents();
      return shown.join('\n') === namespaces.join('\n');
    };
    await until(`the page lists ${namespaces}`, matches, { state: () => `${shown}\n${this.problems}` });
  }

  /** Fills fields by label. `true` ticks a checkbox, and a list takes the value of an option. */
  async fill(fields: Readonly<Record<string, string | true>>, within: Page | Locator = this.page): Promise<void> {
    for (const [label, value] of Object.entries(fields)) {
      const field = within.getByLabel(label, { exact: true });
      if (value === true) await field.check();
      else if (await field.evaluate((element) => element.tagName === 'SELECT')) await field.selectOption(value);
      else await field.fill(value);
    }
  }

  /** Opens a dialog with the button, if there is one, and submits its form. */
  async submit(
    button: string | Locator | undefined,
    fields: Readonly<Record<string, string | true>> = {},
  ): Promise<void> {
    await (typeof button === 'string' ? this.button(button) : button)?.click();
    await this.fill(fields, this.dialog);
    await this.dialog.locator('[type=submit]').click();
  }

  async logIn(user: string, password: string): Promise<void> {
    await this.fill({ 'User name': user, Password: password });
    await this.button('Log in').click();
  }

  async copied(button: Locator): Promise<string> {
    await this.page.evaluate('navigator.clipboard.writeText("")');
    await button.click();
    return until(
      'text is copied',
      async () => (await this.page.evaluate<string>('navigator.clipboard.readText()')) || false,
    );
  }

  /** Runs axe-core on the light theme at full width and on the dark theme on a phone, which needs large buttons. */
  async checkAccessibility(): Promise<void> {
    const { page } = this;
    if (!(await page.evaluate('"axe" in window'))) await page.evaluate(`${AXE};0`);
    assert.deepEqual(await page.evaluate(`(${SERIOUS_VIOLATIONS})()`), []);
    await page.emulateMedia({ colorScheme: 'dark' });
    await page.setViewportSize(PHONE);
    const runOnly = JSON.stringify(['color-contrast', 'scrollable-region-focusable', 'button-name']);
    assert.deepEqual(await page.evaluate(`(${SERIOUS_VIOLATIONS})({ runOnly: ${runOnly} })`), []);
    const overflowing = `[...document.querySelectorAll('html, dialog, .table')]
      .filter((each) => each.scrollWidth > each.clientWidth).map((each) => each.outerHTML.slice(0, 200))`;
    assert.deepEqual(await page.evaluate(overflowing), []);
    await page.emulateMedia({ colorScheme: 'light' });
    await page.setViewportSize(DESKTOP);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.page.close();
    assert.deepEqual([...this.problems, ...this.requests.filter((url) => !url.startsWith(this.base))], []);
  }
}
