import type { Command } from 'commander';
import type { Access, Revocation, RevocationOptions } from '../../src/client/index.ts';
import { withClient } from '../io/options.ts';
import { note, printResult, tableOf, warn } from '../io/output.ts';
import { settingsFor } from './permission-options.ts';

export const REVOCATION_HELP = `The webhooks that the account created or redirected are paused, and "flotilla
webhook resume" continues one. Its recurring schedules stop until another account
sets them. The command lists both.`;

/** Adds the flags and the action that `key revoke` and `user delete` share. */
export function addRevocation(
  command: Command,
  done: string,
  revoke: (access: Access, name: string, options: RevocationOptions) => Promise<Revocation>,
): Command {
  return command
    .option('--keep-webhooks', 'keep delivering to the webhooks that it created or redirected')
    .option('--json', 'print the result as JSON')
    .action(async (name: string) => {
      const settings = settingsFor(command, name);
      const options = { webhooks: settings.flag('keep-webhooks') ? 'list' : 'pause' } as const;
      const { webhooks, schedules, uncheckedStreams } = await withClient(settings, ({ access }) =>
        revoke(access, name, options),
      );
      const isUnchecked = uncheckedStreams.length > 0;
      if (isUnchecked)
        warn(`check the webhooks and schedules of these streams, which did not answer: ${uncheckedStreams.join(', ')}`);
      if (settings.flag('json')) {
        const remains = { ...(webhooks.length > 0 && { webhooks }), ...(isUnchecked && { uncheckedStreams }) };
        return await printResult({ name, deleted: true, ...remains, ...(schedules && { schedules }) });
      }
      await printResult(`${done} ${name}\n`);
      if (schedules !== undefined) {
        const stopped = schedules.map((each) => [each.stream, each.name, 'paused']);
        await printResult(`\n${tableOf([['STREAM', 'SCHEDULE', 'STATE'], ...stopped])}`);
        note('its recurring schedules have stopped; to continue them, set them again with another account');
      }
      if (webhooks.length === 0) return;
      const rows = webhooks.map((each) => [each.stream, each.name, each.paused ? 'paused' : 'running', each.url]);
      await printResult(`\n${tableOf([['STREAM', 'WEBHOOK', 'STATE', 'URL'], ...rows])}`);
      if (options.webhooks === 'pause')
        note('its webhooks are paused; to continue one, run "flotilla webhook resume NAME --stream STREAM"');
    });
}
