import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { FlotillaClient } from '../../../src/client/index.ts';
import { launchChromium } from '../../support/browser/chromium.ts';
import { MARKUP, Tab } from '../../support/browser/tab.ts';
import { CommandProcess } from '../../support/processes/command-process.ts';
import { freePortRange } from '../../support/processes/free-ports.ts';
import { until } from '../../support/until.ts';
import { assertNoWarnings } from '../../support/warnings.ts';

const EXAMPLE = fileURLToPath(new URL('../../../cluster-examples/news', import.meta.url));

test('the news example delivers articles by topic and returns comments as their children', async (context) => {
  const folder = mkdtempSync(join(tmpdir(), 'flotilla-news-'));
  const flotilla = { hosts: [`127.0.0.1:${await freePortRange(3)}`], stream: 'news' };
  const configs = ['publisher', 'reader'].flatMap((app) => {
    const config = JSON.parse(readFileSync(join(EXAMPLE, app, 'config.json'), 'utf8'));
    writeFileSync(join(folder, app), JSON.stringify({ ...config, port: 0, flotilla }));
    return [`--${app}`, join(folder, app)];
  });
  const example = new CommandProcess(process.execPath, [
    join(EXAMPLE, 'start.mjs'),
    '--data-dir',
    join(folder, 'data'),
    ...configs,
  ]);
  context.after(async () => {
    example.kill('SIGTERM');
    await example.ended;
    rmSync(folder, { recursive: true });
    assertNoWarnings(example.stderr);
  });
  await using browser = await launchChromium();
  const open = async (app: string): Promise<Tab> => {
    const printed = (): string | undefined => new RegExp(`${app}: +(http://[^/]+/)`).exec(example.stdout)?.[1];
    return Tab.open(browser, await until(`the ${app} runs`, printed, { state: () => example.stdout + example.stderr }));
  };
  await using publisher = await open('Publisher');
  await using reader = await open('Reader');
  assert.match(example.stdout, /Web console: http:\/\/127\.0\.0\.1:\d+\//);

  for (const topic of ['fashion', 'sports']) {
    await publisher.page.getByLabel('Topic').selectOption(topic);
    await publisher.fill({ Headline: `${topic} ${MARKUP}`, Story: MARKUP });
    await publisher.button('Publish').click();
    await until('the form is reset', async () => (await publisher.page.getByLabel('Story').inputValue()) === '');
  }
  await reader.sees(`sports ${MARKUP}`);
  assert.equal(await reader.page.locator('article').count(), 1);
  await reader.fill({ 'Your name': 'Ann', 'Your comment': MARKUP });
  await reader.button('Comment').click();
  for (const tab of [publisher, reader]) {
    await tab.sees(`Ann ${MARKUP}`, tab.page.locator('article', { hasText: 'sports' }));
    await tab.checkAccessibility();
  }
  await using client = new FlotillaClient(flotilla);
  const events = [];
  for await (const event of client.read()) events.push(event);
  const [, article, comment] = events;
  assert.deepEqual([comment?.namespace, comment?.parentId], ['/news/sports/comments', article?.id]);
});
