import { Command } from 'commander';
import { clientCommand, durationOf, Settings, withClient, withReader } from '../io/options.js';
import { printResult } from '../io/output.js';
import {
  accountTable,
  addPermissionOptions,
  addRateLimitOption,
  PERMISSION_HELP,
  permissionOf,
  RATE_LIMIT_HELP,
  rateLimitsOf,
  settingsFor,
  showCommand,
} from './permission-options.js';

/** `flotilla key …`: who may call a cluster that has a key. */
export function keyCommand(): Command {
  return new Command('key')
    .description('make, list, rotate and revoke API keys: what programs show to be let in')
    .addCommand(createCommand())
    .addCommand(listCommand())
    .addCommand(showCommand('key'))
    .addCommand(rotateCommand())
    .addCommand(revokeCommand());
}

const CREATE_HELP = `${PERMISSION_HELP}

${RATE_LIMIT_HELP}

Examples:
  $ flotilla key create shop --allow producer -n '/orders/**' --rate-limit append=100/s
  $ flotilla key create billing --allow consumer,append --on orders --cluster-key cluster.key

The key is printed once; the cluster keeps no more than its hash. Programs send it
as "authorization: Bearer KEY", and flotilla with --api-key.`;

function createCommand(): Command {
  const common = clientCommand('create', 'make an API key, and print it', CREATE_HELP);
  const command = addRateLimitOption(addPermissionOptions(common))
    .argument('<name>', 'as the log names who calls with it')
    .option('--json', 'print the key with what it may do as one object');
  return command.action(async (name: string) => {
    const settings = settingsFor(command, name);
    const permission = permissionOf(settings);
    const rateLimits = rateLimitsOf(settings);
    const created = await withClient(settings, ({ access }) => access.createKey(name, [permission], { rateLimits }));
    await printResult(settings.flag('json') ? created : `${created.secret}\n`);
  });
}

function listCommand(): Command {
  const help = 'Example:\n  $ flotilla key list --cluster-key cluster.key';
  const command = clientCommand('list', 'print all API keys, without their secrets', help);
  return command.option('--json', 'print one list').action(async () => {
    const settings = new Settings(command);
    const keys = await withReader(settings, (client) => client.access.keys());
    if (settings.flag('json')) return await printResult(keys);
    await printResult(accountTable(keys));
  });
}

const ROTATE_HELP = `The present secret stays good for a day, so that programs can change over.
--overlap 0 ends it at once.

Example:
  $ flotilla key rotate shop --overlap 1h --cluster-key cluster.key`;

function rotateCommand(): Command {
  const command = clientCommand('rotate', 'give an API key another secret, and print it', ROTATE_HELP)
    .argument('<name>', 'the key')
    .option('--overlap <duration>', 'how long the present secret stays good (default: 1d)');
  return command.action(async (name: string) => {
    const settings = settingsFor(command, name);
    const overlapMs = settings.parsed('overlap', (text) => (text === '0' ? 0 : durationOf(text)));
    const secret = await withClient(settings, ({ access }) => access.rotateKey(name, { overlapMs }));
    await printResult(`${secret}\n`);
  });
}

function revokeCommand(): Command {
  const help = 'Example:\n  $ flotilla key revoke shop --cluster-key cluster.key';
  const command = clientCommand('revoke', 'let nobody in with an API key any more', help);
  return command.argument('<name>', 'the key').action(async (name: string) => {
    const settings = settingsFor(command, name);
    await withClient(settings, (client) => client.access.revokeKey(name));
    await printResult(`Revoked API key ${name}\n`);
  });
}
