import { createInterface } from 'node:readline/promises';
import { Writable } from 'node:stream';
import { LIMITS, oneLine } from '../../src/base/index.ts';
import { asUtf8, decodeText } from '../../src/codecs/text/index.ts';
import { linesOf, standardInput } from '../events/lines.ts';
import type { Settings } from '../io/options.ts';

export const PASSWORD_HELP = `The password is read from a prompt or from the first line of stdin. In scripts,
prefer FLOTILLA_CLIENT_PASSWORD to --password, which is visible in the process list.`;

/** The terminal prompt for each password option. */
const PROMPTS = { password: 'Password', 'new-password': 'New password' } as const;

type PasswordOption = keyof typeof PROMPTS;

/** Reads a password from the option, a prompt without echo, or stdin. */
export async function passwordOf(settings: Settings): Promise<string> {
  const [password = ''] = await passwordsOf(settings, 'password');
  return password;
}

/** Reads several passwords. Without an option or a terminal, each is taken from the next line of stdin. */
export async function passwordsOf(settings: Settings, ...options: readonly PasswordOption[]): Promise<string[]> {
  const lines = linesOfInput();
  const passwords: string[] = [];
  for (const option of options) {
    const given = settings.text(option) ?? (process.stdin.isTTY ? await promptFor(PROMPTS[option]) : undefined);
    const password = given ?? (await lines.next()).value;
    passwords.push(password ?? settings.missing(option, ', and no password was given on standard input'));
  }
  await lines.return(undefined);
  return passwords;
}

async function* linesOfInput(): AsyncGenerator<string, undefined> {
  for await (const lines of linesOf(asUtf8(standardInput(), 'stdin'), 4 * LIMITS.passwordLength))
    for (const line of lines) yield decodeText(line, 'stdin');
  return undefined;
}

async function promptFor(prompt: string): Promise<string> {
  process.stderr.write(`${oneLine(prompt)}: `);
  const unseen = new Writable({ write: (_, __, done) => done() });
  const terminal = createInterface({ input: process.stdin, output: unseen, terminal: true });
  try {
    return await terminal.question('');
  } finally {
    terminal.close();
    process.stderr.write('\n');
  }
}
