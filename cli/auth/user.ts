import { Command } from 'commander';
import { checkAccountName } from '../../src/event/index.ts';
import { clientCommand, listingCommand, Settings, withClient, withReader } from '../io/options.ts';
import { printResult } from '../io/output.ts';
import { PASSWORD_HELP, passwordOf, passwordsOf } from './password.ts';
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

/** `flotilla user …`: manages the users of a secured cluster. */
export function userCommand(): Command {
  return new Command('user')
    .description('create, list and delete users, and change passwords')
    .addCommand(createCommand())
    .addCommand(listCommand())
    .addCommand(showCommand('user'))
    .addCommand(passwordCommand())
    .addCommand(deleteCommand());
}

const CREATE_HELP = `${PERMISSION_HELP}

${RATE_LIMIT_HELP}

${PASSWORD_HELP}

Example:
  $ flotilla user create ann --allow consumer -n '/orders/**' --cluster-key cluster.key`;

function createCommand(): Command {
  const command = addRateLimitOption(addPermissionOptions(clientCommand('create', 'create a user', CREATE_HELP)))
    .argument('<name>', 'user name')
    .option('--password <password>', 'password of 8 to 256 characters');
  return command.option('--json', 'print the result as JSON').action(async (name: string) => {
    const settings = settingsFor(command, name);
    const permission = permissionOf(settings);
    const rateLimits = rateLimitsOf(settings);
    const password = await passwordOf(settings);
    const user = await withClient(settings, ({ access }) =>
      access.createUser(name, password, [permission], { rateLimits }),
    );
    await printResult(settings.flag('json') ? user : `Created user ${name}\n`);
  });
}

function listCommand(): Command {
  const help = 'Example:\n  $ flotilla user list --cluster-key cluster.key';
  const command = listingCommand('list users', help);
  return command.action(async () => {
    const settings = new Settings(command);
    const page = settings.page();
    const users = await withReader(settings, (client) => client.access.users(page));
    await printResult(settings.flag('json') ? users : accountTable(users));
  });
}

const CHANGE_HELP = `Administrators pass a name to reset that user's password. To change your own, omit
the name, identify yourself with --user or --token, and give your current password.

${PASSWORD_HELP}
When you change your own password, the second line of stdin is the new one.

Examples:
  $ flotilla user password ann --cluster-key cluster.key
  $ flotilla user password --user ann --ca ca.pem`;

function passwordCommand(): Command {
  const command = clientCommand('password', "change a user's password and invalidate their tokens", CHANGE_HELP)
    .argument('[name]', 'user name (default: yourself)')
    .option('--user <name>', 'your user name, if you do not pass a token')
    .option('--password <password>', "the named user's new password, or your current password")
    .option('--new-password <password>', 'your new password, 8 to 256 characters');
  return command.option('--json', 'print the result as JSON').action(async (name?: string) => {
    const settings = new Settings(command);
    if (name === undefined) return await changeOwn(settings);
    settings.checkedArgument('name', () => checkAccountName(name, 'name'));
    for (const option of ['user', 'new-password'])
      if (settings.isFlagGiven(option))
        settings.reject(option, `applies only to your own password, not to that of ${name}`);
    const password = await passwordOf(settings);
    await withClient(settings, (client) => client.access.setPassword(name, password));
    await printResult(settings.flag('json') ? { name, changed: true } : `Changed the password of user ${name}\n`);
  });
}

async function changeOwn(settings: Settings): Promise<void> {
  const user = settings.checkedText('user', (text) => checkAccountName(text, 'user'));
  const [password = '', newPassword = ''] = await passwordsOf(settings, 'password', 'new-password');
  await withClient(settings, ({ access }) => access.changePassword(password, newPassword, { user }));
  await printResult(settings.flag('json') ? { name: user, changed: true } : 'Changed your password\n');
}

function deleteCommand(): Command {
  const help = `${REVOCATION_HELP}\n\nExample:\n  $ flotilla user delete ann --cluster-key cluster.key`;
  const command = clientCommand('delete', 'delete a user and invalidate their tokens', help).argument(
    '<name>',
    'user name',
  );
  return addRevocation(command, 'Deleted user', (access, name, options) => access.deleteUser(name, options));
}
