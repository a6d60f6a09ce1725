import { Command } from 'commander';
import { checkAccountName } from '../../src/event/index.ts';
import { clientCommand, durationOf, Settings, withReader } from '../io/options.ts';
import { printResult } from '../io/output.ts';
import { PASSWORD_HELP, passwordOf } from './password.ts';
import { addPermissionOptions, PERMISSION_HELP, permissionOf } from './permission-options.ts';

/** `flotilla token …`: creates expiring access tokens. */
export function tokenCommand(): Command {
  return new Command('token')
    .description('log in, or create an expiring token from an API key')
    .addCommand(createCommand());
}

const HELP = `With --user, log in with a password. Otherwise, derive a token from --api-key or
--token. The token inherits their permissions unless you narrow them with --allow.
It stops working when the API key is revoked or the password changes. Send it as
"authorization: Bearer TOKEN", or pass it with --token.

${PERMISSION_HELP}

${PASSWORD_HELP}

Examples:
  $ flotilla token create --user ann --ca ca.pem
  $ flotilla token create --api-key "$API_KEY" --allow read -n '/orders/7/**' --expires-in 15m`;

function createCommand(): Command {
  const command = addPermissionOptions(clientCommand('create', 'create a token and print it', HELP))
    .option('--user <name>', 'user to log in as')
    .option('--password <password>', "the user's password")
    .option('--expires-in <duration>', 'token lifetime (default: the longest allowed, normally 1d)')
    .option('--json', 'print the token and its expiry time as JSON');
  return command.action(async () => {
    const settings = new Settings(command);
    const user = settings.checkedText('user', (text) => checkAccountName(text, 'user'));
    if (user === undefined && settings.isFlagGiven('password')) settings.reject('password', 'requires --user');
    const isLimited =
      settings.isFlagGiven('stream') || ['allow', 'on', 'namespace', 'group'].some((name) => settings.isGiven(name));
    const permissions = isLimited ? [permissionOf(settings)] : undefined;
    const lifetimeMs = settings.parsed('expires-in', durationOf);
    const password = user === undefined ? undefined : await passwordOf(settings);
    const created = await withReader(settings, ({ access }) =>
      access.createToken({ ...(user && { user, password }), ...(permissions && { permissions }), lifetimeMs }),
    );
    await printResult(settings.flag('json') ? created : `${created.token}\n`);
  });
}
