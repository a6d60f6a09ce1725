import type { Command } from 'commander';
import type { Access, AccountWebhook, Revocation, RevocationOptions } from '../../src/client/index.js';
import { confirm } from '../io/confirm.js';
import { type Settings, withClient } from '../io/options.js';
import { note, printResult, tableOf, warn } from '../io/output.js';
import { settingsFor } from './permission-options.js';

export const REVOCATION_HELP = `The account's webhooks keep delivering unless you pause them. The command lists
them and, on a terminal, offers to pause them. It also lists the account's
recurring schedules, which stop until another account sets them.`;

/** Adds the flags and the action that `key revoke` and `user delete` share. */
export function addRevocation(
  command: Command,
  done: string,
  revoke: (access: Access, name: string, options: RevocationOptions) => Promise<Revocation>,
): Command {
  return command
    .option('--pause-webhooks', 'also pause the webhooks that it created or redirected')
    .option('--json', 'print the result as JSON')
    .action(async (name: string) => {
      const settings = settingsFor(command, name);
      const options = { webhooks: settings.flag('pause-webhooks') ? 'pause' : 'list' } as const;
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
      await offerPause(
        settings,
        webhooks.filter(({ paused }) => !paused),
      );
    });
}

async function offerPause(settings: Settings, running: readonly AccountWebhook[]): Promise<void> {
  if (running.length === 0) return;
  const isInteractive = process.stdin.isTTY && process.stdout.isTTY;
  if (!isInteractive || !(await confirm('Pause the running webhooks?')))
    return note('its webhooks keep delivering; to stop one, run "flotilla webhook pause NAME --stream STREAM"');
  for (const { stream, name } of running) {
    await withClient(settings, (client) => client.webhook(name).pause(), { stream });
    await printResult(`Paused webhook ${name} in stream ${stream}\n`);
  }
}
