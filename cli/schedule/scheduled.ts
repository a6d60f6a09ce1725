import { Command } from 'commander';
import { oneLine } from '../../src/base/index.ts';
import type { Event } from '../../src/client/index.ts';
import { compileNamespaces, formatEventId, parseEventId } from '../../src/event/index.ts';
import { collect } from '../command-word.ts';
import { givenTerms, selectedTagsOf } from '../io/filter-options.ts';
import { addLiteralOption } from '../io/literal-values.ts';
import { clientCommand, Settings, withClient, withReader } from '../io/options.ts';
import { Output, printResult } from '../io/output.ts';

/** `flotilla scheduled …`: lists and cancels events that are waiting for their delivery time. */
export function scheduledCommand(): Command {
  return new Command('scheduled')
    .description('list and cancel scheduled events')
    .addCommand(listCommand())
    .addCommand(showCommand())
    .addCommand(cancelCommand());
}

const LIST_HELP = `Each line shows the event id, the delivery time and the namespace. --json also
includes the data. To schedule an event, use "flotilla produce --delay".

Example:
  $ flotilla scheduled list -n '/reminders/**' -l 10`;

function listCommand(): Command {
  const command = addLiteralOption(clientCommand('list', 'list events that are not yet due, earliest first', LIST_HELP))
    .option('-n, --namespace <glob>', 'namespaces to list; repeatable (default: all)', collect)
    .option('--type <type>', 'list events of this type; repeatable', collect)
    .option('--tag <tag>', 'require this tag; repeatable', collect)
    .option('-l, --limit <number>', 'maximum number of events (default: no limit)')
    .option('--json', 'print one JSON object per event');
  return command.action(async () => {
    const settings = new Settings(command);
    const glob = settings.list('namespace');
    settings.checked('namespace', () => compileNamespaces({ globs: glob }));
    const types = settings.list('type');
    const tags = selectedTagsOf(settings, 'tag');
    const limit = settings.integer('limit', 0, Number.MAX_SAFE_INTEGER);
    const lineOf = settings.flag('json') ? jsonOf : textOf;
    const output = new Output();
    const stop = new AbortController();
    output.whenClosed(() => stop.abort());
    await withReader(settings, async (client) => {
      for await (const event of client.scheduled(givenTerms({ glob, types, tags, limit }))) {
        await output.write(`${lineOf(event)}\n`);
        if (stop.signal.aborted) return;
      }
    });
    await output.flush();
  });
}

function textOf({ id, deliverAt, namespace }: Event): string {
  return oneLine(`${id}  ${deliverAt?.toISOString()}  ${namespace}`);
}

function jsonOf(event: Event): string {
  return JSON.stringify(event);
}

function showCommand(): Command {
  const help = 'Example:\n  $ flotilla scheduled show 12345.1';
  const command = clientCommand('show', 'show whether an event is pending, due or cancelled', help)
    .argument('<id>', 'event id (25 digits, or COUNTER.ACTOR)')
    .option('--json', 'print a JSON object');
  return command.action(async (text: string) => {
    const settings = new Settings(command);
    const id = formatEventId(settings.checkedArgument('id', () => parseEventId(text, 'id')));
    const state = await withReader(settings, (client) => client.scheduledState(id));
    await printResult(settings.flag('json') ? { id, state } : `Event ${id} is ${state}\n`);
  });
}

const CANCEL_HELP = `No consumer group or webhook will receive the event, but it stays in the stream.
The command fails if the event is already due or was cancelled before.

Example:
  $ flotilla scheduled cancel 12345.1`;

function cancelCommand(): Command {
  const command = clientCommand('cancel', 'cancel the delivery of a scheduled event', CANCEL_HELP)
    .argument('<id>', 'event id (25 digits, or COUNTER.ACTOR)')
    .option('--json', 'print a JSON object');
  return command.action(async (text: string) => {
    const settings = new Settings(command);
    const id = formatEventId(settings.checkedArgument('id', () => parseEventId(text, 'id')));
    await withClient(settings, (client) => client.cancelScheduled(id));
    await printResult(settings.flag('json') ? { id, cancelled: true } : `Cancelled the delivery of event ${id}\n`);
  });
}
