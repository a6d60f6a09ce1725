import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import type { Command } from 'commander';
import { COMMANDS, runCommandLine } from '../../cli/command-line.ts';
import { Settings } from '../../cli/io/options.ts';
import { runCli } from '../support/processes/cli.ts';

const HOSTS = Array.from({ length: 65 }, (_, host) => `host${host}`).join(',');

/** Invalid command lines. Each must exit 2 and print a one-line error on stderr and nothing on stdout. */
const INVALID_COMMANDS: readonly (readonly [line: string, message: RegExp, env?: Readonly<Record<string, string>>])[] =
  [
    ['prodcue -n /a', /^error: unknown command "prodcue"; did you mean produce\?/],
    ['restore backup -A 1 --replace', /--replace.*URL of a continuous backup/],
    ['restore backup -A 1 --skip-erasure 7', /--skip-erasure.*URL of a continuous backup/],
    ['restore file:///backup --into a --replace', /--replace.*--into/],
    ['restore file:///backup -A 1 --source-stream a --replace', /--replace.*--source-stream/],
    ['backups list', /url/],
    ['import a.csv --verify', /--name.*is missing/],
    ['import a.csv --name=', /--name/],
    ['import a.csv --map time={a}', /--map.*unknown field/],
    ['import a.csv --time-zone BST', /--time-zone.*Europe\/Berlin/],
    ['import a.csv --encoding ansi', /--encoding/],
    ['status', /^error: unknown command "status"; did you mean cluster status\?/],
    ['group info billing', /^error: unknown command 'info' \(did you mean show\?\)/],
    ['cluster describe', /did you mean status\?/],
    ['consume /food/**', /^error: too many arguments.*pass the namespace with -n/],
    ['group create billing /food/**', /pass the namespace with -n/],
    ['consume --subtree /food', /^error: unknown option '--subtree'.* use -n \/a -n '\/a\/\*\*'/],
    ['group parked list billing -n /[', /^error: option '-n, --namespace <glob>'/],
    ['3000', /^error: unknown command "3000"/],
    ['-H localhost', /^error: unknown option '-H'/],
    ['-p 65536 produce -n /a', /^error: option '-p, --port <port>': "65536"/],
    ['produce -n /a -p 0', /^error: option '-p, --port <port>': "0"/],
    ['dev --nodes 10', /^error: option '--nodes': "10" is not a whole number from 1 to 9/],
    ['dev --port-base 64534', /^error: option '--port-base': "64534" is not a whole number from 1 to 64533/],
    ['produce', /^error: option '-n, --namespace <namespace>': is required/],
    ['produce -n /$x', /^error: option '-n, --namespace <namespace>'.*system/],
    ['produce -n /a -P 4.', /^error: option '-P, --parent <id>'.*"4\."/],
    ['consume --start 1', /^error: unknown option '--start' \(Did you mean --start-after or --start-at\?\)/],
    ['produce -n /a --nonsense', /^error: unknown option '--nonsense' \(flotilla produce --help lists them\)/],
    ['cluster status --nonsense', /^error: unknown option '--nonsense' \(flotilla cluster status --help lists them\)/],
    ['produce -n /a --stdin -d x', /^error: option '-d, --data <text>'.*--stdin/],
    ['produce -n', /^error: option '-n, --namespace <namespace>' argument missing/],
    ['produce -n /a --delay 5', /^error: option '--delay <duration>': "5" is not a duration/],
    ['produce -n /a --deliver-at 5m', /^error: option '--deliver-at <time>': for a duration, use --delay 5m/],
    ['produce -n /a --deliver-at 1795856605', /^error: option '--deliver-at <time>': .*Unix milliseconds/],
    ['produce -n /a --deliver-at 2040-01-01 --delay 5m', /cannot be combined with --deliver-at/],
    ['produce -n /a --delay 5m --non-durable', /cannot be combined with --non-durable/],
    ['scheduled cancel 7', /^error: argument <id>: id: "7" is not an event id/],
    ['task runs on.board', /^error: argument <name>: .*is not a task name/],
    ['task runs onboard --state done', /^error: option '--state <state>': "done" is not queued/],
    ['task start onboard -d {ann}', /^error: option '-d, --data <json>': .*JSON/],
    ['task signal onboard ann go -d [12345678901234567890]', /would be rounded; put it in quotes/],
    ['task start onboard --priority 4', /from 0 to 3/],
    ['task signal onboard ann', /missing required argument 'signal'/],
    ['recurring set a -n /a', /specify --cron or --every/],
    ['recurring set a -n /a --every 1d --time-zone UTC', /cannot be combined with --cron or --time-zone/],
    ['webhook set a --header secret', /^error: option '--header <header>': each header must have the form/],
    ['produce -n /a extra', /^error: too many arguments/],
    ['produce -n /a -H a:b', /^error: option '-H, --host <host>': host "a:b"/],
    [`consume -H ${HOSTS}`, /^error: option '-H, --host <host>': hosts: 65 hosts exceed the limit of 64/],
    ['consume --since 2020', /^error: option '--since <time>': "2020" looks like a year; use 2020-01-01/],
    ['consume --until 1795856605', /^error: option '--until <time>': "1795856605" looks like seconds; .*1795856605000/],
    ['produce -n /a --stream x/y', /^error: option '--stream <name>'/],
    ['consume -n /foo**', /^error: option '-n, --namespace <glob>'.*character 5/],
    ['consume -s 7654', /^error: option '-s, --start-after <id>'/],
    ['consume -pSECRET', /^error: option '-p, --port <port>': the value is not a valid port; [^S]*$/],
    [`consume -g ${'a'.repeat(52)}`, /has 52 characters, too many for a group name: use 1 to 50 of/],
    ['consume -l -1', /^error: option '-l, --limit <number>'/],
    ['consume -g workers --last 5', /^error: option '--last <number>': a consumer group tracks its own position/],
    ['consume --channel orders -n /a', /^error: option '-n, --namespace <glob>': cannot be combined with --channel/],
    ['consume --channel orders -g a', /^error: option '--channel <name>': cannot be combined with a consumer group/],
    ['projection show a/b', /^error: argument <name>: name: "a\/b" is not a name/],
    ['projection seek a soon', /^error: argument <id>: /],
    ['projection skip a soon', /^error: argument <id>: /],
    ['projection rebuild a --history some', /^error: option '--history <history>': /],
    ['channel create a/b', /^error: argument <name>: name: "a\/b" is not a channel name/],
    ['consume -g a/b', /^error: option '-g, --group <name>': group: "a\/b" is not a group name/],
    [
      'consume -g workers -s 1.1 --since 5m',
      /^error: option '--since <time>': a consumer group has one start position/,
    ],
    ['group reset billing', /^error: option '--to <where>' is missing/],
    [
      'group reset billing --to begin',
      /^error: option '--to <where>': "begin" is not a valid position; use beginning, end, an event id/,
    ],
    ['group reset billing --to 4.', /^error: option '--to <where>': id: "4\."/],
    ['group reset billing --to 7654', /^error: option '--to <where>': "7654" /],
    ['group reset billing --to 2026-02-30', /^error: option '--to <where>': "2026-02-30" is neither a duration/],
    ['group create billing --start 111111111111111111111111', /^error: option '--start <where>': id: /],
    ['group create billing --max-in-flight 0', /^error: option '--max-in-flight <n>': "0"/],
    ['group set billing', /^error: specify a setting to change: --namespace, /],
    ['group set billing --order fifo', /^error: option '--order <order>': "fifo" is not namespace, all or none/],
    ['group parked list a/b', /^error: argument <name>: name: "a\/b" is not a group name/],
    ['group parked replay', /^error: missing required argument 'name'/],
    ['group parked drop billing --glob /foo**', /^error: option '--glob <glob>': glob: .*character 5/],
    ['group parked drop billing --limit -1', /^error: option '-l, --limit <number>': "-1"/],
    ['consume --since yesterday', /^error: option '--since <time>': "yesterday" is neither/],
    ['consume --until -5m', /^error: option '--until <time>': "-5m" is neither/],
    ['consume --since 2026-02-30', /^error: option '--since <time>': "2026-02-30" is neither/],
    ['consume --start-at 7654', /^error: option '--start-at <id>'/],
    ['consume --end-at .4', /^error: option '--end-at <id>'/],
    ['consume --last -1', /^error: option '--last <number>'/],
    ['consume -s 1.1 --start-at 1.1', /^error: option '--start-at <id>': specify either/],
    ['consume --end-before 1.1 --end-at 1.1', /^error: option '--end-at <id>': specify either/],
    ['consume -t --until 5m', /^error: option '--until <time>': cannot be combined with --tail/],
    ['consume -t --end-before 1.1', /^error: option '--end-before <id>': cannot be combined with --tail/],
    ['consume -t --backwards', /^error: option '--backwards': cannot be combined with --tail/],
    ['consume --backwards --last 3', /^error: option '--last <number>': cannot be combined with --backwards/],
    ['consume --from-now', /^error: option '--from-now': requires --tail/],
    ['produce -n /a -n /b', /^error: option '-n, --namespace <namespace>' was given more than once/],
    ['consume --stream a --stream b', /^error: option '--stream <name>' was given more than once/],
    ['--config a --config b', /^error: option '--config <FILE>' was given more than once/],
    ['group reset g --to end --start beginning', /^error: option '--to <where>' was given more than once/],
    ['cluster safe-to-stop 0', /^error: actor "0" is not a valid actor id/],
    ['cluster transfer --stream orders', /^error: option '--stream <name>': does not apply/],
    ['key delete k --stream orders', /^error: option '--stream <name>': does not apply/],
    ['stream discard-snapshots a --stream b', /^error: option '--stream <name>': contradicts the argument/],
    ['erase --yes', /^error: specify the events to erase/],
    ['erase -n /a', /^error: option '-y, --yes'.*erasure is permanent/],
    ['erase --id 7 --yes', /^error: option '--id <id>'/],
    ['erase -n /a --dry-run --wait', /^error: option '--wait': cannot be combined with --dry-run/],
    ['stream delete a --stream b -y', /^error: option '--stream <name>': contradicts the argument/],
    ['token create --password x', /^error: option '--password <password>': requires --user/],
    ['consume -t -g g --non-durable', /^error: option '--non-durable': consumer groups receive only/],
    ['produce -n /a --metadata a=1 --metadata a=2', /"a" appears twice/],
    ['produce -n /a --file x -d y', /^error: option '-f, --file <file>': cannot be combined/],
    ['stream set --max-bytes 10G', /the unit is ambiguous/],
    ['stream set --max-age 1M', /months and years vary/],
    ['group set g --ignore-case', /applies only to the -n and --exclude given with it/],
    ['get', /^error: missing required argument 'id'/],
    ['get 1.1 7654', /^error: argument <id>: .*"7654"/],
    ['trace', /^error: missing required argument 'id'/],
    ['trace 7654', /^error: argument <id>: .*"7654"/],
    ['trace 1.1 --depth x', /^error: option '--depth <number>': "x"/],
    ['trace 1.1 2.1', /^error: too many arguments/],
    ['-d /data produce -n /a', /^error: option '-d' must come after 'produce'/],
    ['cluster statsu', /^error: unknown command 'statsu' \(Did you mean status\?\)/],
    ['sim --seeds 3..1', /^error: option '--seeds <a\.\.b>': "3\.\.1"/],
    ['sim --seed 1 --seeds 1..2', /^error: option '--seeds <a\.\.b>': specify either/],
    ['sim --steps 0', /^error: option '--steps <n>': "0"/],
    ['consume', /^error: FLOTILLA_CLIENT_PORT: /, { FLOTILLA_CLIENT_PORT: 'x' }],
    ['consume', /^error: FLOTILLA_CLIENT_LIMIT is not read; .*--limit/, { FLOTILLA_CLIENT_LIMIT: '1' }],
  ];

/** Runs a command line in this process. The command must fail before it starts any work. */
async function runInProcess(
  args: readonly string[],
  env: Readonly<Record<string, string>>,
): Promise<{ code: number; stderr: string }> {
  let stderr = '';
  const { write } = process.stderr;
  process.stderr.write = (chunk: string | Uint8Array) => {
    stderr += String(chunk);
    return true;
  };
  Object.assign(process.env, env);
  try {
    return { code: await runCommandLine(args), stderr };
  } finally {
    process.stderr.write = write;
    for (const name of Object.keys(env)) Reflect.deleteProperty(process.env, name);
  }
}

test('an invalid command line exits 2 with one line that names the option', async () => {
  for (const [line, message, env = {}] of INVALID_COMMANDS) {
    const { code, stderr } = await runInProcess(line.split(' '), env);
    assert.match(stderr, message, line);
    assert.equal(stderr.split('\n').length, 2, `${line}: ${stderr}`);
    assert.equal(code, 2, line);
  }
});

test('an empty environment variable counts as unset for every option of every command', async () => {
  const leaves = (command: Command): readonly Command[] =>
    command.commands.length === 0 ? [command] : command.commands.flatMap(leaves);
  // The server parses its environment variables separately.
  const { serve: _, ...clients } = COMMANDS;
  for (const make of Object.values(clients)) {
    for (const command of leaves(await make())) {
      const settings = new Settings(command);
      for (const name of command.options.map(({ long }) => long?.slice(2) ?? '')) {
        const variable = `FLOTILLA_CLIENT_${name.replaceAll('-', '_').toUpperCase()}`;
        process.env[variable] = '';
        const values = [settings.isGiven(name), settings.text(name), settings.list(name), settings.flag(name)];
        Reflect.deleteProperty(process.env, variable);
        assert.deepEqual(values, [false, undefined, undefined, false], `${command.name()} --${name}`);
      }
    }
  }
});

test('rejects a schema file that is empty, null, not UTF-8 or has duplicate keys', async (context) => {
  const folder = mkdtempSync(join(tmpdir(), 'flotilla-usage-'));
  context.after(() => rmSync(folder, { recursive: true, force: true }));
  const files: readonly (readonly [string | Buffer, RegExp])[] = [
    ['{"type":"object","type":"string"}', /duplicate key "type"/],
    // In a request, null would remove the schema.
    ['null', /the schema is null; to remove a schema, use none/],
    [Buffer.from('{"const":"caf\u00e9"}', 'latin1'), /: is not UTF-8/],
    ['', /JSON/],
  ];
  for (const [position, [content, message]] of files.entries()) {
    const file = join(folder, `${position}.json`);
    writeFileSync(file, content);
    const { code, stderr } = await runInProcess(['stream', 'set', '--schema', `/a=${file}`], {});
    assert.match(stderr, message);
    assert.equal(code, 2);
  }
});

test('reports a missing input file in one line', async () => {
  const { code, stderr } = await runInProcess(['import', '/nowhere/events.jsonl'], {});
  assert.match(stderr, /^error: the input can't be read: ENOENT[^\n]*\n$/);
  assert.equal(code, 1);
});

test('-V and --help work at every command level and print to stdout, with examples in the help', async () => {
  const lines = ['-V', 'cluster status -V', '-p 1 --help', 'produce -h', 'help consume', 'serve --help'];
  const results = await Promise.all(lines.map((line) => runCli(line.split(' '))));
  for (const result of results) assert.deepEqual([result.code, result.stderr], [0, '']);
  const [version, statusVersion, help, produceHelp, consumeHelp, serveHelp] = results.map((result) => result.stdout);
  assert.match(version ?? '', /^\d+\.\d+\.\d+\n$/);
  assert.equal(statusVersion, version);
  assert.match(help ?? '', /produce.*consume.*cluster.*--peer-addr/s);
  assert.match(produceHelp ?? '', /--ndjson.*FLOTILLA_CLIENT_.*Examples:\n/s);
  assert.match(consumeHelp ?? '', /--start-after.*Examples:\n/s);
  assert.match(serveHelp ?? '', /--actor-id/);
});

test('exits 3 with UNREACHABLE if no node can be reached', async () => {
  const lines = ['-p 1 produce -n /a', '-H 127.0.0.1:1 consume', 'cluster status -p 1'];
  const results = await Promise.all(lines.map((line) => runCli(line.split(' '))));
  for (const result of results) {
    assert.equal(result.code, 3);
    assert.match(
      result.stderr,
      /^error: no node can be reached at (localhost|127\.0\.0\.1):1; is one running there\? .*\(UNREACHABLE\)\n$/,
    );
  }
});
