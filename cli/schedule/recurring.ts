import { Command } from 'commander';
import { RECURRING_PAUSES } from '../../src/base/index.ts';
import type { RecurringInfo, RecurringOptions } from '../../src/client/index.ts';
import { checkRecurringName } from '../../src/event/index.ts';
import { addAttributeOptions, attributesOf } from '../events/event-options.ts';
import { clientCommand, durationOf, listingCommand, Settings, withClient, withReader } from '../io/options.ts';
import { printResult, tableOf } from '../io/output.ts';

/** `flotilla recurring …`: manages the schedules that append an event again and again. */
export function recurringCommand(): Command {
  return new Command('recurring')
    .description('manage recurring schedules (cron jobs)')
    .addCommand(setCommand())
    .addCommand(listCommand())
    .addCommand(showCommand())
    .addCommand(controlCommand('pause', 'pause a recurring schedule', 'Paused'))
    .addCommand(controlCommand('resume', 'resume a schedule at its next future occurrence', 'Resumed'))
    .addCommand(triggerCommand())
    .addCommand(controlCommand('delete', 'delete a schedule, but not the events that it appended', 'Deleted'));
}

function namedCommand(
  verb: string,
  description: string,
  run: (settings: Settings, name: string) => Promise<void>,
  help = `Example:\n  $ flotilla recurring ${verb} nightly`,
): Command {
  const command = clientCommand(verb, description, help).argument('<name>', 'schedule name');
  return command.option('--json', 'print a JSON object').action(async (name: string) => {
    const settings = new Settings(command);
    settings.checkedArgument('name', () => checkRecurringName(name, 'name'));
    await run(settings, name);
  });
}

const SET_HELP = `The flags replace all settings. The next run moves only if the timing changes.

Examples:
  $ flotilla recurring set nightly --cron '30 2 * * *' --time-zone Europe/Berlin -n /due
  $ flotilla recurring set poll --every 5m -n /feeds/due
  $ flotilla recurring set poll --every 10m -n /feeds/due --keep-owner`;

function setCommand(): Command {
  const run = async (settings: Settings, name: string): Promise<void> => {
    const schedule = scheduleOf(settings);
    const stored = await withClient(settings, (client) => client.recurring(name).set(schedule));
    await print(settings, stored);
  };
  return addAttributeOptions(
    namedCommand('set', 'create or replace a recurring schedule', run, SET_HELP)
      .option('--cron <expression>', 'minute, hour, day, month and weekday')
      .option('--time-zone <zone>', 'IANA time zone of --cron (default: UTC)')
      .option('--every <duration>', 'fixed interval of at least 1s, instead of --cron')
      .option('--keep-owner', 'change an existing schedule without taking it over')
      .option('-n, --namespace <namespace>', 'namespace of the event')
      .option('-d, --data <text>', 'event data (default: none)'),
  );
}

function scheduleOf(settings: Settings): RecurringOptions {
  const cron = settings.text('cron');
  const timeZone = settings.text('time-zone');
  const everyMs = settings.parsed('every', durationOf);
  if (everyMs === undefined && cron === undefined) settings.fail('specify --cron or --every');
  if (everyMs !== undefined && (cron ?? timeZone) !== undefined)
    settings.reject('every', 'cannot be combined with --cron or --time-zone');
  const namespace = settings.text('namespace') ?? settings.missing('namespace');
  const event = { namespace, data: settings.text('data'), ...attributesOf(settings) };
  return { cron, timeZone, everyMs, event, keepOwner: settings.flag('keep-owner') };
}

function listCommand(): Command {
  const command = listingCommand("list a stream's recurring schedules", 'Example:\n  $ flotilla recurring list');
  return command.action(async () => {
    const settings = new Settings(command);
    const page = settings.page();
    const schedules = await withReader(settings, (client) => client.recurringSchedules(page));
    if (settings.flag('json')) return await printResult(schedules);
    const rows = schedules.map((each) => [
      each.name,
      timingText(each),
      each.event?.namespace ?? '-',
      each.nextRunAt?.toISOString() ?? `paused (${each.pausedReason})`,
      each.lastRunAt?.toISOString() ?? 'never',
    ]);
    await printResult(tableOf([['SCHEDULE', 'TIMING', 'NAMESPACE', 'NEXT RUN', 'LAST RUN'], ...rows]));
  });
}

function showCommand(): Command {
  return namedCommand('show', "show a schedule's settings and its next and last runs", async (settings, name) =>
    print(settings, await withReader(settings, (client) => client.recurring(name).info())),
  );
}

function triggerCommand(): Command {
  return namedCommand('trigger', "append a schedule's event now", async (settings, name) => {
    const { id } = await withClient(settings, (client) => client.recurring(name).trigger());
    await printResult(settings.flag('json') ? { name, id } : `Appended event ${id}\n`);
  });
}

function controlCommand(verb: 'pause' | 'resume' | 'delete', description: string, done: string): Command {
  return namedCommand(verb, description, async (settings, name) => {
    await withClient(settings, (client) => client.recurring(name)[verb]());
    const json = verb === 'delete' ? { name, deleted: true } : { name, paused: verb === 'pause' };
    await printResult(settings.flag('json') ? json : `${done} recurring schedule ${name}\n`);
  });
}

function timingText({ cron, timeZone, everyMs = 0 }: RecurringInfo): string {
  return cron === undefined ? `every ${everyMs / 1000}s` : `${cron} (${timeZone})`;
}

async function print(settings: Settings, info: RecurringInfo): Promise<void> {
  const { name, event, owner = '-', pausedReason, nextRunAt, lastRunAt, lastEventId } = info;
  const rows = [
    ['schedule', name],
    ['timing', timingText(info)],
    ['event', event === undefined ? '-' : JSON.stringify(event)],
    ['owner', owner],
    pausedReason
      ? ['paused', RECURRING_PAUSES[pausedReason] ?? pausedReason]
      : ['next run', `${nextRunAt?.toISOString()}`],
    ['last run', lastRunAt === undefined ? 'never' : `${lastRunAt.toISOString()} (event ${lastEventId})`],
  ];
  await printResult(settings.flag('json') ? info : tableOf(rows));
}
