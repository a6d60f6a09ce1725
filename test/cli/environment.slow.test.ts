import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import type { Command } from 'commander';
import { findSubcommand } from '../../cli/aliases.ts';
import { COMMANDS } from '../../cli/command-line.ts';
import { addFlagChecks } from '../../cli/flag-checks.ts';
import { OPTED_IN } from '../../cli/io/environment.ts';
import { Settings } from '../../cli/io/options.ts';

async function commandNamed(name: string): Promise<Command> {
  const [family = '', ...verbs] = name.split(' ');
  let command = await COMMANDS[family]?.();
  for (const verb of verbs) command = command && findSubcommand(command, verb);
  assert.ok(command, name);
  return command;
}

/** Parses a command line with one option's variable set. Returns whether the option is set, and the warnings. */
async function withVariable(context: TestContext, name: string, args: string, option: string, value = '1') {
  const command = (await commandNamed(name)).option('--added-later <value>').exitOverride();
  addFlagChecks(command, name, async () => []);
  const variable = `FLOTILLA_CLIENT_${option.replaceAll('-', '_').toUpperCase()}`;
  const { mock } = context.mock.method(process.stderr, 'write', () => true);
  process.env[variable] = value;
  try {
    // A flag that the action does not read would cause another warning.
    const readAll = (): void => {
      for (const each of command.options) new Settings(command).isGiven(each.name());
    };
    await command.action(readAll).parseAsync(args.split(' ').filter(Boolean), { from: 'user' });
    const stderr = mock.calls.map((call) => call.arguments[0]).join('');
    const exists = command.options.some((each) => each.name() === option);
    return { isSet: exists && new Settings(command).isGiven(option), stderr, variable };
  } finally {
    mock.restore();
    Reflect.deleteProperty(process.env, variable);
  }
}

test('an option that has not opted in ignores its variable, with a warning', async (context) => {
  for (const [name, args, options] of [
    ['consume', '', 'added-later glob'],
    ['erase', '--dry-run', 'namespace subtree tag type id'],
    ['erase', '--subtree /a --yes', 'namespace max-events'],
    ['erase', '-n /a --yes', 'subtree'],
    ['import', 'file', 'tag any-of type where'],
    ['produce', '', 'tag type json'],
    ['export', '', 'limit'],
    ['key rotate', 'k', 'json'],
    ['key create', 'k', 'group'],
    ['group list', '', 'after'],
    ['projection list', '', 'limit after'],
    ['projection rebuild', 'p', 'namespace tag'],
    ['projection seek', 'p 1.1', 'exclude type any-of where ignore-case'],
    ['stream set', '--max-bytes 1GiB', 'max-age'],
    ['group set', 'g --max-deliveries 3', 'namespace tag'],
    ['webhook set', 'w --timeout 3s', 'namespace where'],
    ['stream set', '--no-dead-letter', 'max-events max-bytes max-age'],
  ] as const)
    for (const option of options.split(' ')) {
      const { isSet, stderr, variable } = await withVariable(context, name, args, option);
      assert.equal(isSet, false, `${name} --${option}`);
      assert.match(stderr, new RegExp(`^warning: ${variable} does not apply to "flotilla ${name}".*--${option}\n$`));
    }
});

test('released variables apply without a warning, and so does a flag that overrides one', async (context) => {
  for (const [name, args, options] of [
    ['consume', '', 'host stream json limit namespace tag'],
    ['erase', '', 'dry-run yes reason json'],
    ['erase', '--tag a', 'tag'],
    ['erase', '--glob /a', 'namespace'],
    ['erase', '--backup a', 'backup'],
    ['erasures export', '-o a', 'output'],
    ['import', 'file', 'namespace dry-run'],
    ['group parked drop', 'g', 'glob limit dry-run'],
    ['key create', 'k', 'namespace on'],
    ['stream create', 's --replicas 1', 'max-events'],
    ['stream set', '--json -p 1', 'max-events'],
    ['group set', 'g', 'namespace'],
  ] as const)
    for (const option of options.split(' ')) {
      const { isSet, stderr } = await withVariable(context, name, args, option);
      assert.deepEqual([isSet, stderr], [true, ''], `${name} --${option}`);
    }
});

test('erase does not guess whether a variable selects a backup instead of the cluster', async (context) => {
  const expected = { exitCode: 2, message: /FLOTILLA_CLIENT_BACKUP.*use --backup, or unset/ };
  await assert.rejects(withVariable(context, 'erase', '--tag a --yes', 'backup'), expected);
});

test('erase refuses to ignore a variable that would narrow it', async (context) => {
  for (const [args, options] of [
    ['-n /orders/** --yes', 'tag type id'],
    ['--tag a', 'namespace subtree'],
    ['--type a --backup b --yes', 'namespace tag'],
  ] as const)
    for (const option of options.split(' ')) {
      const expected = { exitCode: 2, message: new RegExp(`use --${option}, or unset`) };
      await assert.rejects(withVariable(context, 'erase', args, option), expected);
      await withVariable(context, 'erase', args, option, '');
    }
});

test('an export of erasures does not succeed without the file that a variable names', async (context) => {
  const expected = { exitCode: 2, message: /FLOTILLA_CLIENT_OUTPUT.*use --output, or unset/ };
  await assert.rejects(withVariable(context, 'erasures export', '', 'output'), expected);
});

test('a destructive command does not run for real if the environment asks for a dry run', async (context) => {
  const preview = await withVariable(context, 'stream set', '--max-events 1', 'dry-run');
  assert.deepEqual([preview.isSet, preview.stderr], [true, '']);
  for (const [name, args] of [
    ['stream delete', 's --yes'],
    ['stream discard-snapshots', ''],
    ['group reset', 'g --to end'],
    ['group set', 'g -n /a'],
    ['projection rebuild', 'p'],
    ['scheduled cancel', '1.1'],
    ['key revoke', 'k'],
    ['cluster remove', '2'],
    ['cluster recover', '--yes-lose-events'],
    ['repair', '--yes-lose-events'],
    ['restore', 'backup'],
  ] as const) {
    const refusal = { exitCode: 2, message: /FLOTILLA_CLIENT_DRY_RUN.*unset/ };
    for (const value of ['1', 'ture'])
      await assert.rejects(withVariable(context, name, args, 'dry-run', value), refusal, name);
    await withVariable(context, name, args, 'dry-run', 'false');
  }
  for (const [name, args] of [
    ['stream create', 's'],
    ['repair', ''],
    ['repair', '--yes-lose-events --dry-run'],
    ['restore', 'backup --verify-only'],
  ] as const)
    await assert.doesNotReject(withVariable(context, name, args, 'dry-run'), name);
});

test('an option without its value does not swallow a dry run, a limit or part of a selector', async (context) => {
  for (const [name, args] of [
    ['erase', '--tag a --yes --reason --dry-run'],
    ['erase', '--type a --yes --reason --tag=customer:7'],
    ['erase', '--type a --yes --reason --max-events=1'],
    ['stream set', '--max-events 1 --writer --dry-run'],
    ['produce', '-d --json'],
  ] as const)
    await assert.rejects(withVariable(context, name, args, 'json'), { exitCode: 2, message: /value missing/ }, args);
});

test('every option that opts in exists', async () => {
  for (const [name, options] of Object.entries(OPTED_IN)) {
    const existing = (await commandNamed(name)).options.map((option) => option.name());
    for (const option of options.split(/\s+/)) assert.ok(existing.includes(option), `${name} --${option}`);
  }
});
