import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { Command } from 'commander';
import { findSubcommand } from '../../cli/aliases.js';
import { COMMANDS } from '../../cli/command-line.js';
import { candidatesFor } from '../../cli/completion.js';
import { Settings } from '../../cli/io/options.js';
import { runCli } from '../support/processes/cli.js';
import { callCli } from '../support/processes/in-process-cli.js';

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

test('completion offers commands, aliases, flags, option values and files', async () => {
  const root = await program();
  const expected = {
    pro: ['produce', 'projection'],
    '-H a group parked re': ['replay', 'remove'],
    'webhook deliv': ['deliveries'],
    'webhook rotate shop --ov': ['--overlap'],
    'key delete k --y': ['--yes'],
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
