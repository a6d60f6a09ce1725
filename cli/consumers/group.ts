import { Command } from 'commander';
import { LIMITS } from '../../src/base/index.js';
import type { FlotillaClient, GroupInfo, GroupOptions } from '../../src/client/index.js';
import { checkGroupName } from '../../src/event/index.js';
import { addFilterOptions, FILTER_OPTIONS, filterOf, termsOf } from '../io/filter-options.js';
import { clientCommand, durationOf, Settings, withClient, withReader } from '../io/options.js';
import { printResult, tableOf } from '../io/output.js';
import { parkedCommand } from './group-parked.js';
import { parseGroupStart } from './group-start.js';

/** `flotilla group …`: consumer groups, whose members share the events of a stream. */
export function groupCommand(): Command {
  return new Command('group')
    .description('make, list, change, set back and delete consumer groups; deal with the events that they parked')
    .addCommand(createCommand())
    .addCommand(listCommand())
    .addCommand(showCommand())
    .addCommand(setCommand())
    .addCommand(resetCommand())
    .addCommand(deleteCommand())
    .addCommand(parkedCommand());
}

/** What `create` and `set` take. */
function addSettings(command: Command): Command {
  return addFilterOptions(command)
    .option('--order <order>', 'namespace: each in its order (default); all: one event at a time; none')
    .option('--ack-timeout <duration>', 'an event that is not answered for by then comes to another (default: 30s)')
    .option('--max-deliveries <n>', 'an event that was delivered so often in vain is parked (default: 20)')
    .option('--backoff <duration>', 'pause before the second attempt, which doubles with each (default: 1s) …')
    .option('--backoff-max <duration>', '… up to this (default: 5m)')
    .option('--max-in-flight <n>', 'members hold so many events at most (default: 65536) …')
    .option('--max-in-flight-per-member <n>', '… and each of them so many (default: 1000)')
    .option('--json', 'print the group as one object');
}

const SETTINGS = [
  ...FILTER_OPTIONS,
  'order',
  'ack-timeout',
  'max-deliveries',
  'backoff',
  'backoff-max',
  'max-in-flight',
  'max-in-flight-per-member',
] as const;

async function settingsOf(settings: Settings): Promise<Omit<GroupOptions, 'start'>> {
  return {
    ...(await filterOf(settings)),
    order: settings.parsed('order', orderOf),
    ackTimeoutMs: settings.parsed('ack-timeout', durationOf),
    maxDeliveries: settings.integer('max-deliveries', 1, 1_000_000),
    backoffMs: settings.parsed('backoff', durationOf),
    backoffMaxMs: settings.parsed('backoff-max', durationOf),
    maxInFlight: settings.integer('max-in-flight', 1, LIMITS.groupEvents),
    maxInFlightPerMember: settings.integer('max-in-flight-per-member', 1, LIMITS.groupMemberEvents),
  };
}

const START_HELP = `beginning, end, the id of the event behind which it begins, or a TIME: a duration
before now (ms, s, m, h, d), ISO 8601 or UTC milliseconds, as consume --since takes
it; then it begins with the first event that was appended at that time or later.`;

const CREATE_HELP = `--start is ${START_HELP}

Examples:
  $ flotilla group create billing -n '/orders/**'
  $ flotilla group create audit --order all --start end

flotilla consume -g NAME makes a group that is not there, too. Events that were
delivered --max-deliveries times in vain are parked: flotilla group parked list NAME
prints them.`;

function createCommand(): Command {
  const command = addSettings(clientCommand('create', 'make a group', CREATE_HELP))
    .argument('<name>', 'the group')
    .option('--start <where>', 'beginning (default), end, an ID or a TIME');
  return command.action(async (name: string) => {
    const settings = new Settings(command);
    const start = settings.parsed('start', (text) => parseGroupStart(text));
    const options = { ...(await settingsOf(settings)), start };
    await change(settings, name, (client) => client.group(name, options).create());
  });
}

function listCommand(): Command {
  const command = clientCommand('list', 'print all groups of a stream', 'Example:\n  $ flotilla group list').option(
    '--json',
    'print one list',
  );
  return command.action(async () => {
    const settings = new Settings(command);
    const groups = await withReader(settings, (client) => client.groups());
    const rows = groups.map((group) => [group.name, ...Object.values(figuresOf(group))]);
    const titles = ['group', ...FIGURES].map((title) => title.toUpperCase());
    await printResult(settings.flag('json') ? groups : tableOf([titles, ...rows]));
  });
}

const FIGURES = ['lag', 'in flight', 'members', 'acknowledged', 'redelivered', 'parked', 'skipped'] as const;

function figuresOf(group: GroupInfo): Record<(typeof FIGURES)[number], string> {
  return {
    lag: String(group.lag),
    'in flight': String(group.inFlight),
    members: String(group.members.length),
    acknowledged: String(group.acknowledged),
    redelivered: String(group.redelivered),
    parked: String(group.parked),
    skipped: String(group.skipped),
  };
}

function showCommand(): Command {
  const command = clientCommand('show', 'print how far a group is', 'Example:\n  $ flotilla group show billing')
    .argument('<name>', 'the group')
    .option('--json', 'print one object');
  return command.action(async (name: string) => {
    const settings = new Settings(command);
    checkName(settings, name);
    await print(settings, await withReader(settings, (client) => client.group(name).info()));
  });
}

const SET_HELP = `What is not named stays as it is; of a filter all terms are replaced together. Where
the group is stays as it is, too: see flotilla group reset. Members go on by
themselves, and what they hold comes again.

Examples:
  $ flotilla group set billing --ack-timeout 2m
  $ flotilla group set billing -n '/orders/**' -n '/refunds/**'`;

function setCommand(): Command {
  const command = addSettings(clientCommand('set', 'change the settings of a group', SET_HELP)).argument(
    '<name>',
    'the group',
  );
  return command.action(async (name: string) => {
    const settings = new Settings(command);
    if (!SETTINGS.some((option) => settings.isGiven(option)))
      settings.fail(`name what to change: --${SETTINGS.join(', --')}`);
    const changes = await settingsOf(settings);
    await change(settings, name, (client) => client.group(name).set(changes));
  });
}

const RESET_HELP = `Members go on from there; what they hold counts no more. --to is
${START_HELP}

Examples:
  $ flotilla group reset billing --to beginning
  $ flotilla group reset billing --to 12345.1
  $ flotilla group reset billing --to 2h`;

function resetCommand(): Command {
  const command = clientCommand('reset', 'set a group back, or on', RESET_HELP)
    .argument('<name>', 'the group')
    .option('--to <where>', 'beginning, end, an ID or a TIME')
    .option('--json', 'print the group as one object');
  return command.action(async (name: string) => {
    const settings = new Settings(command);
    const start = settings.parsed('to', (text) => parseGroupStart(text)) ?? settings.missing('to');
    await change(settings, name, (client) => client.group(name).reset(start));
  });
}

function deleteCommand(): Command {
  const command = clientCommand(
    'delete',
    'delete a group; its members end',
    'Example:\n  $ flotilla group delete billing',
  ).argument('<name>', 'the group');
  return command.action(async (name: string) => {
    const settings = new Settings(command);
    checkName(settings, name);
    await withClient(settings, (client) => client.group(name).delete());
    await printResult(`Deleted group ${name}\n`);
  });
}

async function change(
  settings: Settings,
  name: string,
  run: (client: FlotillaClient) => Promise<GroupInfo>,
): Promise<void> {
  checkName(settings, name);
  await print(settings, await withClient(settings, run));
}

async function print(settings: Settings, group: GroupInfo): Promise<void> {
  if (settings.flag('json')) return await printResult(group);
  const rows = [
    ['group', group.name],
    ['filter', termsOf(group).join(' ')],
    ['order', group.order],
    ...Object.entries(figuresOf(group)),
    ['ack timeout', `${group.ackTimeoutMs} ms`],
    ['max deliveries', String(group.maxDeliveries)],
    ['back-off', `${group.backoffMs} ms, up to ${group.backoffMaxMs} ms`],
    ['max in flight', `${group.maxInFlight}, ${group.maxInFlightPerMember} of each member`],
  ];
  const members = group.members.map(({ address, inFlight }) => [address, String(inFlight)]);
  const listed = members.length === 0 ? '' : `\n${tableOf([['MEMBER', 'IN FLIGHT'], ...members])}`;
  await printResult(`${tableOf(rows)}${listed}`);
}

function checkName(settings: Settings, name: string): void {
  settings.checkedArgument('name', () => checkGroupName(name, 'name'));
}

export function orderOf(text: string): NonNullable<GroupOptions['order']> {
  if (text === 'namespace' || text === 'all' || text === 'none') return text;
  throw new Error(`${JSON.stringify(text)} is not namespace, all or none`);
}
