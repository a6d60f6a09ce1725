import { Command } from 'commander';
import { LIMITS } from '../../src/base/index.js';
import type { FlotillaClient, WebhookAttempt, WebhookChanges, WebhookInfo } from '../../src/client/index.js';
import { checkGroupName } from '../../src/event/index.js';
import { addFilterOptions, FILTER_OPTIONS, filterOf, termsOf } from '../io/filter-options.js';
import { clientCommand, durationOf, Settings, withClient, withReader } from '../io/options.js';
import { oneLine, printResult, tableOf } from '../io/output.js';
import { orderOf } from './group.js';
import { parseGroupStart } from './group-start.js';

/** `flotilla webhook …`: sends the events of a stream to a URL. */
export function webhookCommand(): Command {
  return new Command('webhook')
    .description('make, list, change, test, pause and delete webhooks, which send events to a URL')
    .addCommand(createCommand())
    .addCommand(listCommand())
    .addCommand(showCommand())
    .addCommand(setCommand())
    .addCommand(testCommand())
    .addCommand(attemptsCommand())
    .addCommand(pauseCommand())
    .addCommand(resumeCommand())
    .addCommand(rotateSecretCommand())
    .addCommand(deleteCommand());
}

/** What `create` and `set` take. */
function addSettings(command: Command): Command {
  return addFilterOptions(command)
    .option('--order <order>', 'all: one event at a time (default); namespace: each in its order; none')
    .option('--format <format>', 'json (default) or cloudevents')
    .option('--timeout <duration>', 'an attempt may take so long (default: 10s)')
    .option('--max-deliveries <n>', 'after so many attempts an event is undeliverable (default: 20)')
    .option('--backoff <duration>', 'pause before the second attempt, which doubles with each (default: 1s) …')
    .option('--backoff-max <duration>', '… up to this (default: 5m)')
    .option('--on-undeliverable <what>', 'park: park the event and go on (default); pause: keep it and pause')
    .option('--max-redirects <n>', 'follow so many redirects (default: 0)')
    .option('--max-per-minute <n>', 'send so many requests a minute at most (default: 0, no limit)')
    .option('--json', 'print the webhook as one object');
}

const SETTINGS = [
  ...FILTER_OPTIONS,
  'url',
  'order',
  'format',
  'timeout',
  'max-deliveries',
  'backoff',
  'backoff-max',
  'on-undeliverable',
  'max-redirects',
  'max-per-minute',
] as const;

async function settingsOf(settings: Settings): Promise<WebhookChanges> {
  return {
    ...(await filterOf(settings)),
    order: settings.parsed('order', orderOf),
    format: settings.parsed('format', (text) => oneOf(text, ['json', 'cloudevents'])),
    timeoutMs: settings.parsed('timeout', durationOf),
    maxDeliveries: settings.integer('max-deliveries', 1, 1_000_000),
    backoffMs: settings.parsed('backoff', durationOf),
    backoffMaxMs: settings.parsed('backoff-max', durationOf),
    onUndeliverable: settings.parsed('on-undeliverable', (text) => oneOf(text, ['park', 'pause'])),
    maxRedirects: settings.integer('max-redirects', 0, LIMITS.webhookRedirects),
    maxPerMinute: settings.integer('max-per-minute', 0, LIMITS.webhookPerMinuteMax),
  };
}

const CREATE_HELP = `The receiver checks by the secret that requests come from here: each is signed as
https://www.standardwebhooks.com has it. The secret is printed this once. --start is as in
flotilla group create. Nodes send to public addresses only, unless --webhook-allow of
flotilla serve names others.

Example:
  $ flotilla webhook create shop https://shop.example/hook -n '/orders/**' --start end`;

function createCommand(): Command {
  const command = addSettings(clientCommand('create', 'send events to a URL', CREATE_HELP))
    .argument('<name>', 'the webhook')
    .argument('<url>', 'where they go')
    .option('--start <where>', 'beginning (default), end, an ID or a TIME')
    .option('--secret <secret>', 'whsec_ and the Base64 of 24 to 64 random bytes (default: one is made)');
  return command.action(async (name: string, url: string) => {
    const settings = new Settings(command);
    const start = settings.parsed('start', (text) => parseGroupStart(text));
    const options = { ...(await settingsOf(settings)), url, start, secret: settings.text('secret') };
    checkName(settings, name);
    const { secret, ...webhook } = await withClient(settings, (client) => client.webhook(name).create(options));
    if (settings.flag('json')) return await printResult({ ...webhook, secret });
    await printResult(`${tableOf([['secret', secret]])}\n${tableOf(rowsOf(webhook))}`);
  });
}

function listCommand(): Command {
  const help = 'Example:\n  $ flotilla webhook list';
  const command = clientCommand('list', 'print all webhooks of a stream', help).option('--json', 'print one list');
  return command.action(async () => {
    const settings = new Settings(command);
    const webhooks = await withReader(settings, (client) => client.webhooks());
    if (settings.flag('json')) return await printResult(webhooks);
    const rows = webhooks.map((webhook) => [
      webhook.name,
      webhook.pausedFor === '' ? 'runs' : 'paused',
      ...[webhook.lag, webhook.acknowledged, webhook.parked].map(String),
      webhook.url,
    ]);
    await printResult(tableOf([['WEBHOOK', 'STATE', 'LAG', 'DELIVERED', 'PARKED', 'URL'], ...rows]));
  });
}

const SET_HELP = `What is not named stays as it is; of a filter all terms are replaced together.

Examples:
  $ flotilla webhook set shop --url https://shop.example/new
  $ flotilla webhook set shop --on-undeliverable pause`;

function setCommand(): Command {
  const command = addSettings(clientCommand('set', 'change the settings of a webhook', SET_HELP))
    .argument('<name>', 'the webhook')
    .option('--url <url>', 'where events go');
  return command.action(async (name: string) => {
    const settings = new Settings(command);
    if (!SETTINGS.some((option) => settings.isGiven(option)))
      settings.fail(`name what to change: --${SETTINGS.join(', --')}`);
    const changes = { ...(await settingsOf(settings)), url: settings.text('url') };
    await change(settings, name, (client) => client.webhook(name).set(changes));
  });
}

/** A command that takes the name of a webhook and prints what becomes of it. */
function namedCommand(
  word: string,
  description: string,
  help: string,
  run: (client: FlotillaClient, name: string) => Promise<WebhookInfo>,
): Command {
  const command = clientCommand(word, description, `${help}Example:\n  $ flotilla webhook ${word} shop`)
    .argument('<name>', 'the webhook')
    .option('--json', 'print the webhook as one object');
  return command.action(async (name: string) => {
    await change(new Settings(command), name, (client) => run(client, name));
  });
}

function showCommand(): Command {
  return namedCommand('show', 'print where a webhook sends events, and how far it is', '', (client, name) =>
    client.webhook(name).info(),
  );
}

function pauseCommand(): Command {
  return namedCommand('pause', 'send nothing from now on', '', (client, name) => client.webhook(name).pause());
}

function resumeCommand(): Command {
  const help = 'It goes on with the event that it paused with, which has all its attempts again.\n\n';
  return namedCommand('resume', 'go on after a pause', help, (client, name) => client.webhook(name).resume());
}

const TEST_HELP = `It is an event that is none of the stream. What comes of it is printed, and the exit
code is 1 where the target does not take it.

Example:
  $ flotilla webhook test shop`;

function testCommand(): Command {
  const command = clientCommand('test', 'send a test event, once', TEST_HELP)
    .argument('<name>', 'the webhook')
    .option('--json', 'print one object');
  return command.action(async (name: string) => {
    const settings = new Settings(command);
    checkName(settings, name);
    const attempt = await withClient(settings, (client) => client.webhook(name).test());
    await printResult(settings.flag('json') ? attempt : `${lineOf(attempt)}\n`);
    if (attempt.status < 200 || attempt.status > 299) throw new Error(`the target of webhook ${name} did not take it`);
  });
}

const ATTEMPTS_HELP = `Each line has the time, the id of the event, the number of the attempt, the status (0:
no answer), how long it took, and what went wrong or how the answer begins. The last 1,000
are remembered.

Example:
  $ flotilla webhook attempts shop -l 10`;

function attemptsCommand(): Command {
  const command = clientCommand('attempts', 'print the last attempts, the newest first', ATTEMPTS_HELP)
    .argument('<name>', 'the webhook')
    .option('-l, --limit <number>', 'end after so many (default: 50)')
    .option('--json', 'print one list');
  return command.action(async (name: string) => {
    const settings = new Settings(command);
    checkName(settings, name);
    const limit = settings.integer('limit', 1, LIMITS.webhookAttempts) ?? 50;
    const attempts = await withReader(settings, (client) => client.webhook(name).attempts({ limit }));
    await printResult(settings.flag('json') ? attempts : attempts.map((each) => `${lineOf(each)}\n`).join(''));
  });
}

function lineOf({ at, eventId, attempt, status, tookMs, error, answer }: WebhookAttempt): string {
  return oneLine(`${at.toISOString()}  ${eventId}  ${attempt}  ${status}  ${tookMs} ms  ${error || answer}`).trimEnd();
}

const ROTATE_HELP = `Requests are signed with the new secret, which is printed this once, and for a while with
the one before it, so that the receiver can change over. --overlap 0 takes that away at
once, as for a secret that others have got to know.

Example:
  $ flotilla webhook rotate-secret shop --overlap 2d`;

function rotateSecretCommand(): Command {
  const command = clientCommand('rotate-secret', 'sign with a new secret', ROTATE_HELP)
    .argument('<name>', 'the webhook')
    .option('--secret <secret>', 'whsec_ and the Base64 of 24 to 64 random bytes (default: one is made)')
    .option('--overlap <duration>', 'so long the secrets before it sign, too; 0: not at all (default: 1d)');
  return command.action(async (name: string) => {
    const settings = new Settings(command);
    checkName(settings, name);
    const secret = settings.text('secret');
    const overlapMs = settings.parsed('overlap', (text) => (text === '0' ? 0 : durationOf(text)));
    const rotated = await withClient(settings, (client) => client.webhook(name).rotateSecret({ secret, overlapMs }));
    await printResult(`${rotated}\n`);
  });
}

function deleteCommand(): Command {
  const help = 'Example:\n  $ flotilla webhook delete shop';
  const command = clientCommand('delete', 'delete a webhook', help).argument('<name>', 'the webhook');
  return command.action(async (name: string) => {
    const settings = new Settings(command);
    checkName(settings, name);
    await withClient(settings, (client) => client.webhook(name).delete());
    await printResult(`Deleted webhook ${name}\n`);
  });
}

async function change(
  settings: Settings,
  name: string,
  run: (client: FlotillaClient) => Promise<WebhookInfo>,
): Promise<void> {
  checkName(settings, name);
  const webhook = await withClient(settings, run);
  await printResult(settings.flag('json') ? webhook : tableOf(rowsOf(webhook)));
}

function rowsOf(webhook: WebhookInfo): string[][] {
  return [
    ['webhook', webhook.name],
    ['url', webhook.url],
    ['state', webhook.pausedFor === '' ? 'runs' : `paused: ${webhook.pausedFor}`],
    ['filter', termsOf(webhook).join(' ')],
    ['order', webhook.order],
    ['format', webhook.format],
    ['lag', String(webhook.lag)],
    ['delivered', String(webhook.acknowledged)],
    ['attempts in vain', String(webhook.redelivered)],
    ['parked', String(webhook.parked)],
    ['skipped', String(webhook.skipped)],
    ['timeout', `${webhook.timeoutMs} ms`],
    ['max deliveries', `${webhook.maxDeliveries}, then ${webhook.onUndeliverable}`],
    ['back-off', `${webhook.backoffMs} ms, up to ${webhook.backoffMaxMs} ms`],
    ['max redirects', String(webhook.maxRedirects)],
    ['max per minute', String(webhook.maxPerMinute || 'no limit')],
  ];
}

function checkName(settings: Settings, name: string): void {
  settings.checkedArgument('name', () => checkGroupName(name, 'name'));
}

function oneOf<Word extends string>(text: string, words: readonly Word[]): Word {
  const found = words.find((word) => word === text);
  if (found !== undefined) return found;
  throw new Error(`${JSON.stringify(text)} is not ${words.join(' or ')}`);
}
