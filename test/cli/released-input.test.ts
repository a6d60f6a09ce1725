import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { findSubcommand } from '../../cli/aliases.ts';
import { COMMANDS } from '../../cli/command-line.ts';
import { addFlagChecks } from '../../cli/flag-checks.ts';
import { Settings } from '../../cli/io/options.ts';

/** Parses a command line without running the command. */
async function parse(context: TestContext, name: string, args: string) {
  const [family = '', verb] = name.split(' ');
  const root = await COMMANDS[family]?.();
  const command = root && verb ? findSubcommand(root, verb) : root;
  assert.ok(command);
  addFlagChecks(command.exitOverride(), name, async () => []);
  const { mock } = context.mock.method(process.stderr, 'write', () => true);
  const words = args.split(' ').filter(Boolean);
  await command
    .action(() => undefined)
    .parseAsync(words, { from: 'user' })
    .finally(() => mock.restore());
  return { settings: new Settings(command), stderr: mock.calls.map((call) => call.arguments[0]).join('') };
}

test('a harmless repeated flag takes its last value, with a warning', async (context) => {
  for (const [name, argument, option] of [
    ['consume', '', 'limit'],
    ['export', '', 'output'],
    ['group list', '', 'stream'],
    ['group create', 'g', 'max-deliveries'],
    ['stream create', 's', 'replicas'],
    ['serve', '', 'max-events'],
  ] as const) {
    const { settings, stderr } = await parse(context, name, `${argument} --${option} 1 --${option} 2`);
    assert.equal(settings.text(option), '2', name);
    assert.match(stderr, /more than once; using the last value/);
  }
});
