import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { Command } from 'commander';
import { findSubcommand } from '../../cli/aliases.ts';
import { COMMANDS } from '../../cli/command-line.ts';
import { candidatesFor } from '../../cli/completion.ts';
import { Settings } from '../../cli/io/options.ts';
import { runCli } from '../support/processes/cli.ts';
import { callCli } from '../support/processes/in-process-cli.ts';

async function program(): Promise<Command> {
  const root = new Command('flotilla');
  for (const make of Object.values(COMMANDS)) root.addCommand(await make());
  return root;
}

const familiesIn = ({ commands }: Command): Command[] =>
  commands.filter((each) => each.commands.length > 0).flatMap((each) => [each, ...familiesIn(each)]);

/** An erasure is permanent, a backup expires, and a job ends when it is acknowledged or parked. */
const WITHOUT_DELETE = ['erasures', 'backups', 'jobs'];

/** These commands print a file of a fixed format. */
const PRINTS_A_FILE = new Set(['ca', 'export']);

test('every command family has the common verbs and flags', async () => {
  for (const family of familiesIn(await program())) {
    if (findSubcommand(family, 'list') && !WITHOUT_DELETE.includes(family.name()))
      assert.ok(findSubcommand(family, 'delete'), `${family.name()} delete`);
    for (const command of family.commands.filter(
      (each) => each.commands.length === 0 && !PRINTS_A_FILE.has(each.name()),
    )) {
      const flags = command.options.flatMap(({ short, long }) => [short, long]);
      const expected = ['--json'];
      if (command.name() === 'list') expected.push('-l', '--limit');
      if (command === findSubcommand(family, 'delete')) expected.push('-y', '--yes');
      if (flags.includes('--glob')) expected.push('-n');
      for (const flag of expected) assert.ok(flags.includes(flag), `${family.name()} ${command.name()} ${flag}`);
    }
  }
});

test('completion offers commands, flags, option values and files, but no hidden spellings', async () => {
  const root = await program();
  const expected = {
    pro: ['produce', 'projection'],
    '-H a group parked re': ['replay'],
    'webhook deliv': [],
    'webhook rotate shop --ov': ['--overlap'],
    'key delete k --y': [],
    'stream rm s --y': ['--yes'],
    'consume --start': ['--start-after', '--start-at'],
    'group parked list g --n': ['--namespace'],
    'group parked list g --g': [],
    '--data-d': ['--data-dir'],
    'group create g --order ': ['namespace', 'all', 'none'],
    'import docs/refer': ['docs/reference/'],
  };
  for (const [line, words] of Object.entries(expected))
    assert.deepEqual(
      candidatesFor(root, line.split(' ')).map(([word]) => word),
      words,
      line,
    );
  assert.match((await runCli(['completion', 'bash'])).stdout, /flotilla complete --/);
  assert.equal((await runCli(['complete', '--', 'prod'])).stdout, 'produce\tappend events\n:4\n');
});

const helpOf = async (line: string): Promise<string> => (await callCli([...line.split(' '), '--help'])).stdout;

test('the overview starts with examples, and has one line for each command and main server option', async () => {
  const { stdout } = await callCli(['--help']);
  const lines = stdout.trimEnd().split('\n');
  assert.ok(lines.length <= 75, `${lines.length} lines`);
  assert.deepEqual(
    lines.filter(({ length }) => length > 80),
    [],
  );
  assert.match(stdout, /Examples:.*Running:.*Events:.*Stopped nodes:/s);
  for (const name of Object.keys(COMMANDS)) assert.match(stdout, new RegExp(`^  ${name}  `, 'm'));
  const { options } = await COMMANDS['serve']();
  const shown = [...stdout.matchAll(/^ {2}(-.*>) .*?(\(default: .*)?$/gm)];
  assert.equal(shown.length, 6);
  for (const [line, flags, suffix = ''] of shown)
    assert.ok(options.find((option) => option.flags === flags)?.description.endsWith(suffix), line);
});

test('help shows one spelling of each verb and flag', async () => {
  const hidden = {
    group: /\|/,
    'group rm': /\|/,
    'channel rm': /--yes/,
    consume: /--glob|--after|START_AFTER|Not read/,
    export: /^ {2}--json/m,
    namespaces: /--namespace|--start-after/,
    'group create': /--to |--since|--from-now/,
    'webhook reset': /--start|--since|--from-now/,
    'webhook create': /--url/,
    'group parked list': /--glob/,
    repair: /--dry-run/,
  };
  for (const [line, spelling] of Object.entries(hidden)) {
    const help = await helpOf(line);
    assert.match(help, /^Usage: /);
    assert.doesNotMatch(help, spelling);
  }
  assert.match(await helpOf('group parked list'), /-n, --namespace <glob> +select.*Connection:.*API_KEY/s);
});

test('the CLI reference lists every hidden verb and flag', async () => {
  const page = readFileSync('docs/reference/cli.md', 'utf8');
  const section = page.slice(page.indexOf('## Hidden spellings'));
  const hiddenIn = (command: Command): unknown[] => [
    ...command.aliases(),
    ...command.options.filter(({ hidden }) => hidden).map(({ long }) => long),
    ...command.commands.flatMap(hiddenIn),
  ];
  for (const word of new Set(hiddenIn(await program()))) assert.ok(section.includes(`\`${word}\``), `${word}`);
});

test('--dry-run overrides a confirmation', async () => {
  const repair = findSubcommand(await program(), 'repair');
  assert.ok(repair);
  await repair.action(() => undefined).parseAsync(['--dry-run', '--yes-lose-events'], { from: 'user' });
  assert.equal(new Settings(repair).flag('yes-lose-events'), false);
});

test('contexts can be shown and deleted, and numeric-looking names remain strings', async (context) => {
  const home = mkdtempSync(join(tmpdir(), 'flotilla-contexts-'));
  context.after(() => rmSync(home, { recursive: true }));
  mkdirSync(join(home, 'flotilla'));
  const text = '\ufeffcurrent-context: a\r\ncontexts:\r\n  a: {port: 1}\r\n  b: {stream: 007}\r\n';
  writeFileSync(join(home, 'flotilla/config.yaml'), text, 'utf16le');
  const run = async (...args: string[]): Promise<unknown> =>
    JSON.parse((await callCli(['context', ...args, '--json'], { env: { XDG_CONFIG_HOME: home } })).stdout);
  const b = { name: 'b', current: false, host: 'localhost', stream: '007' };
  assert.deepEqual(await run('show', 'b'), b);
  await run('delete', 'a');
  assert.deepEqual(await run('list'), [b]);
});
