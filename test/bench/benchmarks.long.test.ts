/** Runs every benchmark at a tiny size. It checks what was measured, never how fast. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { createServer } from 'node:net';
import { dirname, join } from 'node:path';
import { after, test } from 'node:test';
import { COMMAND, CommandProcess, NO_EXTRA_CERTIFICATES, ROOT } from '../support/processes/command-process.ts';
import { freePortRange } from '../support/processes/free-ports.ts';
import { programFolder } from '../support/processes/postgres.ts';
import { scratchRoot } from '../support/scratch-root.ts';
import { until } from '../support/until.ts';

type Row = Record<string, unknown>;

const TIMEOUT_MS = 600_000;
const port = await freePortRange(20);
const folder = mkdtempSync(join(scratchRoot(), 'flotilla-benchmarks-'));
const data = join(folder, 'data');
mkdirSync(data);
// PostgreSQL may run as another user.
for (const each of [folder, data]) chmodSync(each, 0o755);
after(() => rmSync(folder, { recursive: true }));

const read = (...path: string[]): string => readFileSync(join(...path), 'utf8');
const column = (rows: Row[], name: string): unknown[] => rows.flatMap((row) => row[name] ?? []);
const leftovers = (): string[] => readdirSync(data).filter((name) => name.startsWith('flotilla-'));

/** Runs the last command of the npm script. The earlier one builds. */
function start(line: string, env = {}): CommandProcess {
  const script = JSON.parse(read(ROOT, 'package.json')).scripts.bench.split(' && node ').at(-1);
  const options = { cwd: ROOT, env: { ...NO_EXTRA_CERTIFICATES, TMPDIR: data, ...env } };
  return new CommandProcess(process.execPath, `${script} ${line} --port ${port}`.split(' '), options);
}

async function outputOf(line: string, env = {}): Promise<string> {
  const { code, stdout, stderr } = await start(line, env).result(TIMEOUT_MS);
  assert.equal(code, 0, `${stdout}${stderr}`);
  assert.deepEqual(leftovers(), []);
  return stdout;
}

/** Checks the first row, which every benchmark prints, and returns the others. */
function rowsIn(output: string): Row[] {
  const [first, ...rows] = output.match(/^\{.*/gm)?.map((text) => JSON.parse(text)) ?? [];
  assert.equal(first?.nodeVersion, process.versions.node, output);
  return rows;
}

const rowsOf = async (line: string, env = {}): Promise<Row[]> => rowsIn(await outputOf(line, env));

/** Asserts how many positive numbers each field has, over all rows. */
function assertFigures(rows: Row[], expected: Record<string, number>): void {
  const found = Object.keys(expected).map((name) => [name, column(rows, name).filter((it) => Number(it) > 0).length]);
  assert.deepEqual(Object.fromEntries(found), expected, JSON.stringify(rows));
}

/** Creates a checkout that forwards to this one, and records each use of its server or client. */
function recordingCheckout(): { checkout: string; uses: () => string } {
  const checkout = mkdtempSync(join(folder, 'checkout-'));
  const record = (word: string) => `fs.appendFileSync(${JSON.stringify(join(checkout, 'uses'))}, '${word} ');`;
  const bundle = 'dist/client.cjs';
  const files = {
    'package.json': '{ "type": "module" }',
    [bundle]: `const fs = require('fs'); ${record('client')}
      module.exports = require(${JSON.stringify(join(ROOT, bundle))});`,
    'cli/flotilla.cjs': `const fs = require('fs'); ${record('server')} require(${JSON.stringify(COMMAND)});`,
  };
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(checkout, path)), { recursive: true });
    writeFileSync(join(checkout, path), text);
  }
  return { checkout, uses: () => read(checkout, 'uses').trim() };
}

/** BullMQ's durability needs Redis 7.2, which is newer than Debian 12's. */
function redisFolder(): string {
  const prefix = join(ROOT, '.setup/redis');
  const bin = process.env['REDIS_BIN'];
  if (bin === undefined && !existsSync(join(prefix, 'bin/redis-server')))
    execFileSync('micromamba', ['create', '--yes', '--prefix', prefix, '--channel', 'conda-forge', 'redis-server=8']);
  return bin ?? join(prefix, 'bin');
}

const CHECKS: Record<string, () => Promise<void>> = {
  async throughput() {
    const { checkout, uses } = recordingCheckout();
    // It needs no name, because it is the default.
    const rows = await rowsOf(`--seconds 0.1 --warm-up-entries 10 --payload random --checkout ${checkout}`);
    assert.deepEqual(column(rows, 'inFlight'), [1, 1, 16, 2000, 8]);
    assertFigures(rows, { eventsPerSecond: 5, p50Ms: 5, p99Ms: 5, consumedPerSecond: 1 });
    assert.equal(uses(), 'client server server server');
  },

  async postgres() {
    // With fewer aggregates, most of the 64 commands in flight would conflict.
    const sizes = '--rounds 1 --events 20000 --large-events 2000 --seconds 0.05 --warm-up 0.05 --pause 0.05';
    const line = `postgres --scenarios standard,writer,tags,large ${sizes} --chart ${folder}/chart.svg`;
    const rows = await rowsOf(line, { POSTGRES_BIN: programFolder() });
    assert.equal(column(rows, 'scenario').join(' '), 'standard standard writer writer tags untagged large large');
    for (const { store, scenario, ...figures } of rows)
      for (const [name, value] of Object.entries(figures))
        assert.ok(Number(value) > 0, `${store}, ${scenario}: ${name}`);
    assertFigures(rows, { 'commands/s': 2, 'loads by tag/s': 1, 'large: uncached loads/s': 2 });
    assert.equal(read(folder, 'chart.svg').match(/aria-roledescription="bar"/g)?.length, 11);
  },

  async service() {
    // The registry may need the extra certificates that `start` removes.
    execFileSync(process.execPath, [join(ROOT, 'bench/peers/install.ts')]);
    const { checkout, uses } = recordingCheckout();
    const sizes = '--aggregates 100 --rates 20 --seconds 0.2 --consumers 10 --rounds 1 --pause 0.05 --counts messages';
    const line = `service ${sizes} --warm-up 0.1 --warm-after 0.6 --peers-warm-after 0.1 --checkout ${checkout}`;
    const env = { POSTGRES_BIN: programFolder(), REDIS_BIN: redisFolder() };
    const output = await outputOf(`${line} --levels light --commit-delays 1000`, env);
    const rows = rowsIn(output);
    const peers = {
      load: ['postgres'],
      command: ['postgres'],
      recommended: ['postgres'],
      job: ['graphile', 'bullmq'],
      application: ['postgres', 'graphile'],
    };
    assert.deepEqual(
      rows.flatMap(({ store, load, phase, rate }) => (store === undefined ? [] : `${load} ${phase} ${store} ${rate}`)),
      Object.entries(peers)
        .flatMap(([load, stores]) =>
          ['cold', 'warm'].flatMap((phase) => ['flotilla', ...stores].map((store) => `${load} ${phase} ${store}`)),
        )
        .flatMap((turn) => [`${turn} 20`, `${turn} light`]),
    );
    assert.deepEqual(column(rows, 'counted'), ['load', 'command', 'job', 'application']);
    assertFigures(rows, { perSecond: 48, p50Ms: 48, p99Ms: 48, handledP50Ms: 24, handledP99Ms: 24, Messages: 4 });
    const writes = rows.filter(({ counted }) => counted !== 'load');
    assertFigures(writes, { 'Log entries': 3, 'Synced writes per node': 3 });
    const unpaced = rows.filter(({ rate }) => rate === 'light');
    for (const name of ['serverCpuUs', 'clientCpuUs']) {
      const stores = column(
        unpaced.filter((row) => Number(row[name]) > 0),
        'store',
      );
      assert.deepEqual([...new Set(stores)].sort(), ['bullmq', 'flotilla', 'graphile', 'postgres'], name);
    }
    const [ours, theirs] = column(
      unpaced.filter(({ load, phase }) => load === 'job' && phase === 'warm'),
      'perSecond',
    );
    const ratio = /^\| warm job at light load: requests\/s \| Graphile Worker .* (\S+) \| \S+ \|$/m.exec(output)?.[1];
    assert.ok(Math.abs(Number(ours) / Number(theirs) / Number(ratio) - 1) < 0.02, output);
    for (const rate of ['20/s', 'light load'])
      assert.ok(
        output.includes(`| warm application with 10 consumers at ${rate}: time to a handler ms | PostgreSQL |`),
      );
    assert.match(uses(), /^client(( server){3}( client){5}){6}$/);
    const once = '--parts speed --loads recommended --phases cold --rates 20 --seconds 0.2 --warm-up 0.1 --pause 0.05';
    // With fewer aggregates, most of the commands in flight at capacity would conflict.
    const history = `--aggregates 500 --history 200 --cache ${join(data, 'service-stores')}`;
    const aged = await outputOf(`service ${once} ${history} --against ${ROOT} --levels capacity --idle 0.1`, env);
    assert.deepEqual(column(rowsIn(aged), 'commitDelayUs'), [0, 1000]);
    assert.deepEqual(column(rowsIn(aged), 'idleSeconds'), [0.1, 0.1, 0.1]);
    for (const peer of ['The other checkout', 'PostgreSQL'])
      assert.ok(aged.includes(`| cold recommended at capacity: 99th percentile ms | ${peer} |`), aged);
  },

  async tasks() {
    execFileSync(process.execPath, [join(ROOT, 'bench/peers/install.ts')]);
    const speed = '--rounds 1 --seconds 0.1 --warm-up 0.01 --peers-warm-up 0.01 --in-flight 8';
    const scale = '--sleeps 1,3 --children 2,20 --sleeping 20 --finished 10,30 --page 2 --turns 2 --cycles 20';
    const env = { POSTGRES_BIN: programFolder(), REDIS_BIN: redisFolder() };
    const output = await outputOf(`tasks ${speed} ${scale}`, env);
    const rows = rowsIn(output);
    assert.deepEqual(column(rows, 'side'), ['flotilla', 'job', 'bullmq', 'flotilla', 'dbos', 'dbos']);
    assert.deepEqual(column(rows, 'commitDelayUs'), [0, 1000]);
    assertFigures(rows, { perSecond: 6, p99Ms: 6, storedBytes: 4, readBytes: 4, workerLiveMiB: 2, ms: 16 });
    assertFigures(rows, { timesValues: 1, medianMs: 1 });
    const [ours, ...theirs] = column(rows, 'perSecond').slice(3).map(Number);
    const ratio = /^\| With three steps: runs\/s \| DBOS .* (\S+) \| \S+ \|$/m.exec(output)?.[1];
    assert.ok(Math.abs(ours / Math.max(...theirs) / Number(ratio) - 1) < 0.02, output);
    assert.deepEqual(
      ['sleeps', 'children', 'runs'].flatMap((name) => column(rows, name)),
      [1, 3, 2, 20, 2, 20],
    );
    const states = ['any', 'queued', 'running', 'waiting', 'succeeded', 'failed', 'cancelled'];
    assert.deepEqual(column(rows, 'state'), [...states, ...states]);
  },

  async consumers() {
    const rows = await rowsOf('consumers --rounds 2 --seconds 0.1 --warm-up 0.1 --pause 0.01');
    assert.deepEqual(column(rows, 'shape'), ['none', '10-get-all', '100-get-one-kind', '100-get-nothing']);
    assertFigures(rows, { ratio: 4, ratios: 8, perSecond: 4, handledP50Ms: 2 });
    assert.equal(column(rows, 'ratio')[0], 1);
  },

  async history() {
    const line = 'history --rounds 1 --orders 10000 --batch 200 --seconds 0.001 --pause 0.05';
    const rows = await rowsOf(line, { POSTGRES_BIN: programFolder() });
    const events = [40_000, 40_000, 100, 1, 50, 50, 50, 40_000, 100, 40_000, 100, 1, 50, 50, 50];
    assert.deepEqual(column(rows, 'events'), [...events, ...events]);
    assertFigures(rows, { ms: 30 });
  },

  async groups() {
    const rows = await rowsOf('groups --events 500 --rounds 1 --warm-up-rounds 1');
    const round = [
      'plain read',
      'group of 1, order namespace',
      'group of 1, order none',
      'group of 8, order namespace',
    ];
    assert.deepEqual(column(rows, 'consume'), [...round, ...round, 'tail with 8 consumers', 'tail']);
    assertFigures(rows, { eventsPerSecond: 10, median: 3 });
  },

  async 'job-retention'() {
    const rows = await rowsOf('job-retention --jobs 1000 --pairs 1 --leaders 1');
    assert.deepEqual([rows[0].keepUnfinished, rows[0].unfinished], [true, 0]);
    assert.ok(rows.at(-1).median > 0);
  },

  async erasure() {
    const rows = await rowsOf('erasure --events 2000 --seconds 0.1 --in-flight 2 --nodes 1');
    assert.deepEqual(column(rows, 'events'), [20, 200]);
    assertFigures(rows, { hiddenMs: 2, purgedMs: 2, peakMiB: 2 });
  },

  async fairness() {
    const rows = await rowsOf('fairness --backlog 10000 --probes 2 --seconds 0.1 --rounds 1', {
      REDIS_BIN: redisFolder(),
    });
    assert.deepEqual(column(rows, 'store'), ['Flotilla', 'Flotilla', 'BullMQ', 'BullMQ']);
    assert.deepEqual([column(rows, 'startedBefore').length, column(rows, 'gaveUp')], [8, []]);
    assertFigures(rows, { rateRatio: 4, jobsPerSecond: 10, workingMiB: 2, emptyJobsPerSecond: 2 });
  },

  async interfaces() {
    const rows = await rowsOf('interfaces --sizes small --count 50 --seconds 0.001', { POSTGRES_BIN: '' });
    assert.deepEqual(new Set(column(rows, 'via')), new Set(['plain', 'typed', 'http', 'websocket', 'webhook', 'cli']));
    assert.ok(rows.every(({ via, ratio }) => via === undefined || via === 'plain' || Number(ratio) > 0));
  },

  async 'job-results'() {
    const rows = await rowsOf('job-results --jobs 5 --warmup 1');
    assert.deepEqual(column(rows, 'ending'), ['respond', 'return']);
    assertFigures(rows, { medianMs: 2 });
  },

  async 'distant-worker'() {
    const rows = await rowsOf('distant-worker --jobs 100 --rounds 1 --round-trip 2');
    assertFigures(rows, { jobsPerSecond: 1 });
  },

  async 'routine-erasures'() {
    const rows = await rowsOf('routine-erasures --customers 100 --erasures 10 --window 1 --idle 0.1');
    assert.deepEqual(column(rows, 'erasures'), [10]);
    assertFigures(rows, { streamMiB: 1 });
  },

  async backup() {
    const rows = await rowsOf('backup --events 1000 --seconds 0.1 --interval 0.2 --rounds 1 --in-flight 2 --nodes 1');
    assert.deepEqual(column(rows, 'scenario'), ['commands', 'bucket down', 'restore']);
    assertFigures(rows, { ratio: 3, peakMiB: 2, restoreMs: 1 });
  },

  async import() {
    const rows = await rowsOf('import --rows 4000 --rounds 1 --nodes 1');
    assertFigures(rows, { importPerSecond: 1, batchesPerSecond: 1, ratio: 1, peakMiB: 3 });
  },

  async migrate() {
    const rows = await rowsOf('migrate --events 5000 --seconds 0.05 --in-flight 2 --nodes 1');
    assertFigures(rows, { importMs: 1, migrateMs: 1, addedPerSecond: 1, ratio: 2 });
  },

  async scaling() {
    const rows = await rowsOf(`scaling --events 10000,20000 --bytes 2048 --streams 1,2 --seconds 0.1 --out ${folder}`);
    assert.deepEqual(
      ['events', 'bytes', 'streams'].flatMap((name) => column(rows, name)),
      [10_000, 20_000, 2048, 1, 2],
    );
    assertFigures(rows, { appended: 3, read: 3, gets: 2, single: 2, batched: 2, peakMiB: 5 });
    const stored: Record<string, { rows: Row[] }> = JSON.parse(read(folder, 'scaling.json'));
    assert.deepEqual(
      Object.values(stored).flatMap((sweep) => sweep.rows),
      rows,
    );
    for (const name of Object.keys(stored)) assert.match(read(folder, `scaling-${name}.svg`), /Peak memory of a node/);
  },

  async aged() {
    const options = `--seconds 0.1 --cache ${folder}/aged`;
    const rows = await rowsOf(`aged --commands 300 ${options}`, { POSTGRES_BIN: programFolder() });
    assert.deepEqual(column(rows, 'events'), [6, 5, 10, 50, 10, 294, 6, 6]);
    assert.deepEqual(column(rows, 'failed'), [0, 0]);
    assertFigures(rows, { wallMs: 24, peakMiB: 24, bytesPerCommand: 1, scrubbedMiB: 1, firstSuccessMs: 2 });
    assertFigures(rows, { timesPostgres: 1, records: 1, levelUsPerRecord: 1 });
    const compared = await rowsOf(`aged --commands 300,600 --steps restart ${options}`);
    const [small, large] = column(compared, 'cpuMs');
    const [growth] = column(compared, 'growth') as Row[];
    assert.ok(Math.abs(Number(large) / Number(small) / Number(growth?.['cpuMs']) - 1) < 0.02);
    const late = await start(`aged --commands 300 --steps idle,idle --limit 0.1 ${options}`).result(TIMEOUT_MS);
    assert.deepEqual(column(rowsIn(late.stdout), 'error'), new Array(2).fill('not finished after 0.1 s'));
    assert.deepEqual([late.code, leftovers()], [1, []]);
  },

  async operations() {
    const options = `--seconds 0.1 --rate 5 --directory ${folder}/operations`;
    const created = `operations --commands 300 --cache ${folder}/aged ${options}`;
    const first = await start(`${created} --tasks restore,upgrade,failover,lose-index`).result(TIMEOUT_MS);
    const [, refused, ...others] = rowsIn(first.stdout);
    assert.deepEqual([first.code, refused?.['problems']], [1, ['run the task "backup" first']], first.stderr);
    const rows = [
      ...others,
      ...(await rowsOf(`operations ${options} --tasks repair,replace,backup,restore,grow,migrate`)),
    ];
    assert.deepEqual([column(rows, 'isResumed'), column(rows, 'problems')], [[true], []]);
    assertFigures(rows, { wallMs: 9, cpuMs: 9, sent: 9, failed: 0, worstMs: 9, peakMiB: 9, votingMs: 2 });
  },

  async streams() {
    const rows = await rowsOf('streams --streams 3 --seconds 0.1 --pause 0.1');
    assert.deepEqual(column(rows, 'created'), [3]);
    assertFigures(rows, { residentMiB: 3, openFiles: 3, readyMs: 1, processorMs: 2, led: 1, ledAgainMs: 1 });
  },

  async schedules() {
    const rows = await rowsOf('schedules --schedules 3 --nodes 1 --seconds 0.1 --pause 0.1');
    assert.deepEqual(column(rows, 'schedules'), [0, 3]);
    assert.deepEqual(column(rows, 'addedPercent').map(Number.isFinite), [true]);
  },

  async failover() {
    const rows = await rowsOf('failover --rounds 1');
    assert.deepEqual(column(rows, 'failover'), ['SIGKILL', 'SIGKILL, all rounds', 'SIGTERM', 'SIGTERM, all rounds']);
    assertFigures(rows, { nextMs: 2, gapMs: 2 });
    const [gapMs, summary] = column(rows, 'gapMs');
    assert.deepEqual(summary, { median: gapMs, max: gapMs });
  },

  async paired() {
    const { checkout, uses } = recordingCheckout();
    const sizes = '--pairs 1 --rounds 2 --seconds 0.05 --events 2000 --read-events 1000 --warm-up-entries 10';
    const rows = await rowsOf(`paired --against ${checkout} ${sizes}`);
    assert.equal(
      column(rows, 'load').join(' '),
      'append-1 append-16 loads commands groups consume append-2000 batches',
    );
    for (const { rates, rateRatio } of rows as Record<'rates' | 'rateRatio', [number, number]>[])
      assert.ok(Math.abs(rates[0] / rates[1] / rateRatio[1] - 1) < 0.02, `${rateRatio} is not the ratio of ${rates}`);
    assert.equal(uses(), 'client server server server');
  },

  async security() {
    const rows = await rowsOf('security --pairs 1 --rounds 2 --seconds 0.05 --warm-up 0.1');
    assert.deepEqual(column(rows, 'load'), ['one in flight', 'batches']);
    assertFigures(rows, { baseCallsPerSecond: 2, rate: 6 });
  },

  async 'hidden-events'() {
    const rows = await rowsOf('hidden-events --events 1000 --rounds 2');
    assert.deepEqual(column(rows, 'call'), ['trace', 'read by namespace', 'read by type', 'namespaces']);
    assertFigures(rows, { hiddenMs: 12, noneMs: 12 });
  },
};

for (const [name, check] of Object.entries(CHECKS)) test(`the ${name} benchmark reports its figures`, check);

test('the aged benchmark restores a store from the bucket of an earlier run, and compares it', async () => {
  const line = `aged --commands 300 --cache ${folder}/aged --steps`;
  const early = await start(`${line} bucket-restore`).result(TIMEOUT_MS);
  assert.deepEqual([early.code, column(rowsIn(early.stdout), 'error')], [1, ['run the step "bucket-backup" first']]);
  const rows = [...(await rowsOf(`${line} bucket-backup`)), ...(await rowsOf(`${line} bucket-restore`))];
  assert.deepEqual([column(rows, 'events'), column(rows, 'equalChecksums')], [[302, 302], [5]]);
  assertFigures(rows, { wallMs: 4, peakMiB: 4, restoredMs: 1, copyMs: 1 });
});

test('the runner and these tests list the same benchmarks', async () => {
  const { stdout } = await start('--help').result();
  assert.deepEqual(stdout.match(/(?<=^ {2})\S+/gm)?.sort(), Object.keys(CHECKS).sort());
});

test('every command in the manual is accepted, and refuses a port that is in use', async (context) => {
  const server = createServer().listen(port, '127.0.0.1');
  context.after(() => once(server.close(), 'close'));
  await once(server, 'listening');
  const pages = read(ROOT, 'docs/reference/benchmarks.md') + read(ROOT, 'docs/internals/testing.md');
  const lines = pages.match(/(?<=npm run bench -- )[^`#\n]+/g);
  assert.ok(lines !== null);
  const env = { POSTGRES_BIN: folder, REDIS_BIN: redisFolder() };
  for (const line of lines.filter((each) => !each.includes('--help'))) {
    const { code, stderr } = await start(line.trim().replace('../before', '.'), env).result();
    assert.match(stderr, new RegExp(`cannot use port ${port} `), line);
    assert.equal(code, 2);
  }
});

test('an interrupted benchmark leaves no node and no data behind', async () => {
  const running = start('streams --streams 1 --nodes 1');
  await running.waitForOutput(/created/);
  running.kill('SIGTERM');
  assert.equal((await running.result()).code, 143);
  assert.deepEqual(leftovers(), []);
  await until('the node is gone', () =>
    fetch(`http://127.0.0.1:${port + 1000}/readyz`).then(
      () => false,
      () => true,
    ),
  );
});
