import { Command } from 'commander';
import { checkAccountName } from '../../src/event/index.js';
import { clientCommand, durationOf, Settings, withReader } from '../io/options.js';
import { printResult } from '../io/output.js';
import { PASSWORD_HELP, passwordOf } from './password.js';
import { addPermissionOptions, PERMISSION_HELP, permissionOf } from './permission-options.js';

/** `flotilla token …`: what lets in for a time. */
export function tokenCommand(): Command {
  return new Command('token')
    .description('log in, or make a token of an API key: what expires by itself')
    .addCommand(createCommand());
}

const HELP = `With --user the token is for that user, who logs in with a password; else for who
calls, with --api-key or --token. It allows what its holder may do, or with --allow a
part of that. It ends with the API key, or when the user has another password.

${PERMISSION_HELP}

${PASSWORD_HELP}

Examples:
  $ flotilla token create --user ann --ca ca.pem
  $ flotilla token create --api-key "$API_KEY" --allow read -n '/orders/7/**' --expires-in 15m

Programs send it as "authorization: Bearer TOKEN", and flotilla with --token.`;

function createCommand(): Command {
  const command = addPermissionOptions(clientCommand('create', 'make a token, and print it', HELP))
    .option('--user <name>', 'who logs in')
    .option('--password <password>', 'of that user')
    .option('--expires-in <duration>', 'how long it is good (default: as long as may be, a day)')
    .option('--json', 'print it with its end as one object');
  return command.action(async () => {
    const settings = new Settings(command);
    const user = settings.checkedText('user', (text) => checkAccountName(text, 'user'));
    const isLimited =
      settings.isFlagGiven('stream') || ['allow', 'on', 'namespace'].some((name) => settings.isGiven(name));
    const permissions = isLimited ? [permissionOf(settings)] : undefined;
    const lifetimeMs = settings.parsed('expires-in', durationOf);
    const password = user === undefined ? undefined : await passwordOf(settings);
    const created = await withReader(settings, ({ access }) =>
      access.createToken({ user, password, permissions, lifetimeMs }),
    );
    await printResult(settings.flag('json') ? created : `${created.token}\n`);
  });
}
