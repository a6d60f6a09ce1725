import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
import { FlotillaClient } from '../../../src/client/index.ts';
import { launchChromium } from '../../support/browser/chromium.ts';
import { MARKUP, Tab } from '../../support/browser/tab.ts';
import { CommandProcess, ROOT } from '../../support/processes/command-process.ts';
import { freePortRange } from '../../support/processes/free-ports.ts';
import { until } from '../../support/until.ts';
import { assertNoWarnings } from '../../support/warnings.ts';

const ANYTHING_ELSE = 'Is there anything else that I can do for you today?';
const HELP = 'I can look up or refund an order, given its number.';

test('the agent example repeats no text or tool after a reload, a killed worker or leader', async (context) => {
  const folder = mkdtempSync(join(tmpdir(), 'flotilla-agent-'));
  const pauseFile = join(folder, 'pause');
  const firstPort = await freePortRange(3);
  const example = new CommandProcess(
    process.execPath,
    [
      `--import=${import.meta.resolve('./agent-pausing-model.mjs')}`,
      join(ROOT, 'cluster-examples/agent/start.mjs'),
      ...['--data-dir', join(folder, 'data'), '--port', '0', '--port-base', String(firstPort)],
    ],
    { env: { PAUSE_FILE: pauseFile } },
  );
  context.after(async () => {
    example.kill('SIGTERM');
    // The worker shares the example's output, so this also waits for its exit.
    await example.ended;
    rmSync(folder, { recursive: true });
    assertNoWarnings(example.stderr);
  });
  const printed = (pattern) => Array.from(example.stdout.matchAll(pattern), (match) => match[1]);
  const kill = (name) =>
    process.kill(Number(printed(new RegExp(`${name} is ready \\(process (\\d+)`, 'g')).at(-1)), 'SIGKILL');
  await using browser = await launchChromium();
  await example.waitForOutput(/The worker is ready/);
  const [url] = printed(/Chat: (\S+)/g);
  await using tab = await Tab.open(browser, url);
  await using client = new FlotillaClient({ hosts: `127.0.0.1:${firstPort}` });

  const transcript = [];
  /** Waits until the page shows exactly the transcript, followed by `unfinished`. */
  async function shows(...unfinished) {
    const expected = [...transcript, ...unfinished];
    let shown = [];
    const matches = async () => {
      shown = await tab.page.getByRole('log').locator('p').allTextContents();
      return isDeepStrictEqual(shown, expected);
    };
    const state = () => JSON.stringify({ shown, expected }, null, 2) + example.stdout + example.stderr;
    await until('the page shows the conversation', matches, { state });
  }
  async function adds(...lines) {
    transcript.push(...lines);
    await shows();
  }
  async function send(text) {
    await tab.fill({ Message: text });
    await tab.button('Send').click();
    await until('the form is reset', async () => (await tab.page.getByLabel('Message').inputValue()) === '');
  }
  async function askForRefund(order) {
    await send(`Refund order ${order}`);
    transcript.push(`Refund order ${order}`, 'A refund needs an approval.');
    await shows(`Refund order ${order}?ApproveRefuse`);
  }
  /** Calls `begin`, and then `interrupt` while the reply after `lines` is paused. */
  async function interruptReply({ begin, lines, reply, interrupt }) {
    writeFileSync(pauseFile, '');
    await begin();
    transcript.push(...lines);
    const firstTokens = `${reply.split(' ').slice(0, 8).join(' ')} `;
    await shows(firstTokens);
    await interrupt(firstTokens);
    rmSync(pauseFile);
    await adds(reply);
  }

  await tab.sees('The replies come from a script');

  // A reload in the middle of a reply, with markup in both the message and the reply.
  await interruptReply({
    begin: () => send(MARKUP),
    lines: [MARKUP],
    reply: `You wrote "${MARKUP}". ${HELP}`,
    async interrupt(firstTokens) {
      await tab.page.reload();
      await shows(firstTokens);
    },
  });

  // A killed worker in the first reply to a message.
  await interruptReply({
    begin: () => send('Hello'),
    lines: ['Hello'],
    reply: `You wrote "Hello". ${HELP}`,
    interrupt: () => kill('The worker'),
  });

  // A tool that needs no approval.
  const order = 'Order 7: a teapot for 12.50 euros, delivered on Monday';
  await send('Where is order 7?');
  await adds('Where is order 7?', 'Let me check.', order, `${order}. ${ANYTHING_ELSE}`);

  // A refusal, after a reload and an approval of another call.
  await askForRefund(7);
  const chat = new URL(tab.page.url()).searchParams.get('chat');
  const stray = await tab.page.request.post(`${url}approval`, { data: { chat, call: 'other', isApproved: true } });
  assert.equal(stray.status(), 204);
  await tab.page.reload();
  await tab.button('Refuse').waitFor();
  await tab.checkAccessibility();
  await tab.button('Refuse').click();
  await adds('Refund order 7?', 'Refused', 'The refund was not approved, so I have changed nothing.');

  // A killed worker, and then a killed leader, each in the reply that follows an approved refund.
  const killLeader = async () => {
    const { replicas } = await client.stream();
    kill(`Node ${replicas.find(({ leader }) => leader).actorId}`);
  };
  for (const [number, interrupt] of [
    [8, () => kill('The worker')],
    [9, killLeader],
  ]) {
    await askForRefund(number);
    await interruptReply({
      begin: () => tab.button('Approve').click(),
      lines: [`Refund order ${number}?`, `Refunded order ${number}`],
      reply: `Refunded order ${number}. ${ANYTHING_ELSE}`,
      interrupt,
    });
  }

  // The two remaining nodes take a new message, and still have the whole conversation.
  await send('Thanks');
  await adds('Thanks', `You wrote "Thanks". ${HELP}`);
  await tab.page.reload();
  await shows();
  assert.deepEqual(printed(/^((?:Looked up|Refunded) order \d+)/gm), [
    'Looked up order 7',
    'Refunded order 8',
    'Refunded order 9',
  ]);
  assert.equal(printed(/^The worker is ready/gm).length, 3);
  assert.equal(printed(/^Node \d ended/gm).length, 1);
});
