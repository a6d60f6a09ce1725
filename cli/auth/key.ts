import { Command } from 'commander';
import {
  clientCommand,
  connectionOf,
  durationOrZeroOf,
  listingCommand,
  openClient,
  Settings,
  withClient,
  withReader,
} from '../io/options.ts';
import { printResult } from '../io/output.ts';
import { setKeyCommand } from './key-set.ts';
import { keyUrlOf } from './key-url.ts';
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
} from './permission-options.ts';
import { addRevocation, REVOCATION_HELP } from './revocation.ts';

/** `flotilla key …`: manages the API keys of a secured cluster. */
export function keyCommand(): Command {
  return new Command('key')
    .description('create, list, change, rotate and revoke API keys')
    .addCommand(createCommand())
    .addCommand(listCommand())
    .addCommand(showCommand('key'))
    .addCommand(setKeyCommand())
    .addCommand(rotateCommand())
    .addCommand(revokeCommand());
}

const CREATE_HELP = `${PERMISSION_HELP}

${RATE_LIMIT_HELP}

The key is printed only once, because the cluster stores only its hash. Send it as
"authorization: Bearer KEY", or pass it with --api-key. The connection string of
--print-url and --json contains the key, and the hosts and CA that this command used.

Examples:
  $ flotilla key create shop --allow producer -n '/orders/**' --rate-limit append=100/s
  $ flotilla key create billing --allow consumer,append --on orders --cluster-key cluster.key`;

function createCommand(): Command {
  const common = clientCommand('create', 'create an API key and print it', CREATE_HELP);
  const command = addRateLimitOption(addPermissionOptions(common))
    .argument('<name>', 'key name, shown in the audit log')
    .option('--print-url', 'print a connection string that contains the key')
    .option('--json', 'print the key, its permissions and its connection string as JSON');
  return command.action(async (name: string) => {
    const settings = settingsFor(command, name);
    const permission = permissionOf(settings);
    const rateLimits = rateLimitsOf(settings);
    const isJson = settings.flag('json');
    const printsUrl = settings.flag('print-url');
    const connection = await connectionOf(settings);
    const client = await openClient(settings, {}, connection);
    const created = await client.access.createKey(name, [permission], { rateLimits }).finally(() => client.close());
    if (!isJson && !printsUrl) return await printResult(`${created.secret}\n`);
    const url = await keyUrlOf(settings, connection, created);
    await printResult(isJson ? { ...created, url } : `${url}\n`);
  });
}

function listCommand(): Command {
  const help = 'Example:\n  $ flotilla key list --cluster-key cluster.key';
  const command = listingCommand('list API keys without their secrets', help);
  return command.action(async () => {
    const settings = new Settings(command);
    const page = settings.page();
    const keys = await withReader(settings, (client) => client.access.keys(page));
    if (settings.flag('json')) return await printResult(keys);
    await printResult(accountTable(keys));
  });
}

const ROTATE_HELP = `The old secret stays valid for a day so that applications can switch.
Use --overlap 0 to invalidate it immediately.

Example:
  $ flotilla key rotate shop --overlap 1h --cluster-key cluster.key`;

function rotateCommand(): Command {
  const command = clientCommand('rotate', 'replace the secret of an API key and print the new one', ROTATE_HELP)
    .argument('<name>', 'key name')
    .option('--overlap <duration>', 'how long the old secret stays valid (default: 1d)');
  return command.option('--json', 'print the result as JSON').action(async (name: string) => {
    const settings = settingsFor(command, name);
    const overlapMs = settings.parsed('overlap', durationOrZeroOf);
    const secret = await withClient(settings, ({ access }) => access.rotateKey(name, { overlapMs }));
    await printResult(settings.flag('json') ? { name, secret } : `${secret}\n`);
  });
}

function revokeCommand(): Command {
  const help = `${REVOCATION_HELP}\n\nExample:\n  $ flotilla key revoke shop --cluster-key cluster.key`;
  const command = clientCommand('revoke', 'revoke an API key and its tokens', help).argument('<name>', 'key name');
  return addRevocation(command, 'Revoked API key', (access, name, options) => access.revokeKey(name, options));
}
