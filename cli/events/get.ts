import type { Command } from 'commander';
import { parseEventId } from '../../src/event/index.ts';
import { clientCommand, Settings, withReader } from '../io/options.ts';
import { Output } from '../io/output.ts';
import { printerFor } from './event-printer.ts';

const HELP = `Exits with code 1 if an event is not found.

Examples:
  $ flotilla get 12345.1
  $ flotilla get 0000000000000000000100001 --json`;

/** `flotilla get`: prints events by id in the given order, and stops at the first one that is not found. */
export function getCommand(): Command {
  const command = clientCommand('get', 'print events by id', HELP)
    .argument('<id...>', 'event ids (25 digits, or COUNTER.ACTOR)')
    .option('--json', 'print one JSON object per event');
  return command.action(async (ids: readonly string[]) => {
    const settings = new Settings(command);
    for (const id of ids) settings.checkedArgument('id', () => parseEventId(id, 'id'));
    const output = new Output();
    const print = printerFor({ json: settings.flag('json'), verbose: settings.flag('verbose') }, output);
    await withReader(settings, async (client) => {
      try {
        for (const id of ids) await print(await client.get(id));
      } finally {
        await output.flush();
      }
    });
  });
}
