import { Command } from 'commander';
import { checkAccountName } from '../../src/event/index.js';
import { clientCommand, Settings, withClient, withReader } from '../io/options.js';
import { printResult } from '../io/output.js';
import { PASSWORD_HELP, passwordOf, passwordsOf } from './password.js';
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

/** `flotilla user …`: people that log in to a cluster that has a key. */
export function userCommand(): Command {
  return new Command('user')
    .description('make, list and delete users, who log in with a password; change that')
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
  const command = addRateLimitOption(addPermissionOptions(clientCommand('create', 'make a user', CREATE_HELP)))
    .argument('<name>', 'who logs in')
    .option('--password <password>', '8 to 256 characters');
  return command.action(async (name: string) => {
    const settings = settingsFor(command, name);
    const permission = permissionOf(settings);
    const rateLimits = rateLimitsOf(settings);
    const password = await passwordOf(settings);
    await withClient(settings, ({ access }) => access.createUser(name, password, [permission], { rateLimits }));
    await printResult(`Created user ${name}\n`);
  });
}

function listCommand(): Command {
  const help = 'Example:\n  $ flotilla user list --cluster-key cluster.key';
  const command = clientCommand('list', 'print all users', help);
  return command.option('--json', 'print one list').action(async () => {
    const settings = new Settings(command);
    const users = await withReader(settings, (client) => client.access.users());
    await printResult(settings.flag('json') ? users : accountTable(users));
  });
}

const CHANGE_HELP = `With a name an administrator gives that user another password. Without one users change
their own: with --user, or a token of theirs, and the password that they have.

${PASSWORD_HELP}
Where your own is changed the second line is the new one.

Examples:
  $ flotilla user password ann --cluster-key cluster.key
  $ flotilla user password --user ann --ca ca.pem`;

function passwordCommand(): Command {
  const command = clientCommand('password', 'give a user another password, which ends its tokens', CHANGE_HELP)
    .argument('[name]', 'the user; absent: yourself')
    .option('--user <name>', 'who you are, where no token says it')
    .option('--password <password>', 'the new one of the user that is named; else your present one')
    .option('--new-password <password>', 'your new one, 8 to 256 characters');
  return command.action(async (name?: string) => {
    const settings = new Settings(command);
    if (name === undefined) return await changeOwn(settings);
    settings.checkedArgument('name', () => checkAccountName(name, 'name'));
    for (const option of ['user', 'new-password'])
      if (settings.isFlagGiven(option)) settings.refuse(option, `it is for your own password, and not that of ${name}`);
    const password = await passwordOf(settings);
    await withClient(settings, (client) => client.access.setPassword(name, password));
    await printResult(`User ${name} has another password\n`);
  });
}

async function changeOwn(settings: Settings): Promise<void> {
  const user = settings.checkedText('user', (text) => checkAccountName(text, 'user'));
  const [password = '', newPassword = ''] = await passwordsOf(settings, 'password', 'new-password');
  await withClient(settings, ({ access }) => access.changePassword(password, newPassword, { user }));
  await printResult('You have another password\n');
}

function deleteCommand(): Command {
  const help = 'Example:\n  $ flotilla user delete ann --cluster-key cluster.key';
  const command = clientCommand('delete', 'let a user in no more, nor its tokens', help).argument('<name>', 'the user');
  return command.action(async (name: string) => {
    const settings = settingsFor(command, name);
    await withClient(settings, (client) => client.access.deleteUser(name));
    await printResult(`Deleted user ${name}\n`);
  });
}
