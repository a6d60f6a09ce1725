/**
 * Compares Flotilla with a PostgreSQL table on the work of an event-sourced service. It alternates between the two,
 * prints one JSON line per run, and ends with tables of the medians. Run it with --help for its options.
 */
import { parseArgs } from 'node:util';
import { drawChart } from './chart.js';
import { startFlotilla } from './flotilla-store.js';
import { startPostgres } from './postgres-store.js';
import { BATCH_EVENTS, type Figures, Run, type Sizes } from './scenarios.js';
import type { Store } from './store.js';

const USAGE = `Usage: POSTGRES_BIN=DIR node --import tsx bench/postgres/compare.ts [SCENARIO...] [OPTION...]

Scenarios (default: standard writer tags)
  standard  gets, loads, commands, claims of new names, cached commands, 16 clients, contention, and a restart
  writer    loads while another client appends in bulk
  tags      events with two tags, on Flotilla only
  large     loads of a large log that is not in the page cache, memory, and a restart

Options
  --rounds 3  --events 1000000  --large-events 10000000  --seconds 3  --warm-up 5  --pause 3  --port 7200
  --only flotilla|postgres  --chart FILE.svg`;

const SCENARIOS = ['standard', 'writer', 'tags', 'large'] as const;
type Scenario = (typeof SCENARIOS)[number];
type Side = 'flotilla' | 'postgres';
type Round = Record<Side, Figures>;

/** Maps a figure to the baseline figure of the same round that it is also compared with. */
const BASELINES: Readonly<Record<string, string>> = {
  'large: uncached loads/s': 'loads/s',
  'commands from 16 clients/s': 'commands/s',
  'contended commands/s': 'commands/s',
  'loads beside a writer/s': 'loads/s',
  'loads by tag/s': 'loads/s',
  'loads by tag after merges/s': 'loads/s',
  'commands on two tags/s': 'commands/s',
  'fill with two tags/s': 'fill/s',
  'commands after a start: latency ms': 'commands: latency ms',
};

const text = (value: number) => ({ type: 'string', default: String(value) }) as const;
const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    rounds: text(3),
    events: text(1_000_000),
    'large-events': text(10_000_000),
    seconds: text(3),
    'warm-up': text(5),
    pause: text(3),
    port: text(7200),
    only: { type: 'string' },
    chart: { type: 'string' },
    help: { type: 'boolean' },
  },
});

function fail(problem: string): never {
  console.error(`${problem}\n\n${USAGE}`);
  process.exit(2);
}

function numberOf(option: Exclude<keyof typeof values, 'only' | 'chart' | 'help'>, multipleOf?: number): number {
  const value = Number(values[option]);
  if (!(value > 0)) fail(`--${option}: must be a positive number`);
  if (multipleOf !== undefined && value % multipleOf !== 0) fail(`--${option}: must be a multiple of ${multipleOf}`);
  return value;
}

function median(numbers: readonly number[]): number {
  const sorted = numbers.toSorted((left, right) => left - right);
  const middle = (sorted.length - 1) / 2;
  return ((sorted[Math.floor(middle)] ?? Number.NaN) + (sorted[Math.ceil(middle)] ?? Number.NaN)) / 2;
}

function printTables(rounds: readonly Round[]): void {
  const cell = (of: (round: Round) => number): string => {
    const value = median(rounds.map(of));
    return Number.isNaN(value) ? '' : value.toLocaleString('en-US', { maximumSignificantDigits: 3 });
  };
  const figure = (side: Side, name: string) => (round: Round) => round[side][name] ?? Number.NaN;
  const ratio = (top: (round: Round) => number, bottom: typeof top): string =>
    cell((round) => top(round) / bottom(round));
  const names = new Set(rounds.flatMap(({ flotilla, postgres }) => Object.keys({ ...flotilla, ...postgres })));
  console.log('\n| Measurement | Flotilla | PostgreSQL | Ratio |\n|---|---|---|---|');
  for (const name of names) {
    const [ours, theirs] = [figure('flotilla', name), figure('postgres', name)];
    console.log(`| ${name} | ${cell(ours)} | ${cell(theirs)} | ${ratio(ours, theirs)} |`);
  }
  console.log('\n| Measurement | Relative to | Flotilla | PostgreSQL |\n|---|---|---|---|');
  for (const [name, baseline] of Object.entries(BASELINES)) {
    const relative = (side: Side): string => ratio(figure(side, name), figure(side, baseline));
    if (names.has(name) && names.has(baseline))
      console.log(`| ${name} | ${baseline} | ${relative('flotilla')} | ${relative('postgres')} |`);
  }
}

if (values.help) {
  console.log(USAGE);
  process.exit(0);
}
const scenarios = (positionals.length > 0 ? positionals : SCENARIOS.slice(0, -1)).map(
  (name): Scenario => SCENARIOS.find((each) => each === name) ?? fail(`unknown scenario ${name}`),
);
const sides = (['flotilla', 'postgres'] as const).filter((side) => side === (values.only ?? side));
if (sides.length === 0) fail('--only: must be flotilla or postgres');
const bin = process.env['POSTGRES_BIN'] ?? '';
if (bin === '' && sides.includes('postgres')) fail("POSTGRES_BIN: set it to the directory of PostgreSQL's programs");
if (values.chart !== undefined && (sides.length < 2 || !scenarios.includes('standard')))
  fail('--chart: needs the standard scenario on both stores');
const port = numberOf('port', 1);
const sizes: Sizes = {
  events: numberOf('events', BATCH_EVENTS),
  largeEvents: numberOf('large-events', BATCH_EVENTS),
  seconds: numberOf('seconds'),
  warmUpSeconds: numberOf('warm-up'),
  pauseSeconds: numberOf('pause'),
};
const start = (side: Side): Promise<Store> =>
  side === 'flotilla' ? startFlotilla(port, BATCH_EVENTS) : startPostgres(bin, port + 10);

const rounds: Round[] = Array.from({ length: numberOf('rounds', 1) }, () => ({ flotilla: {}, postgres: {} }));
for (const [at, round] of rounds.entries()) {
  for (const scenario of scenarios) {
    for (const side of sides.filter((each) => scenario !== 'tags' || each === 'flotilla')) {
      await using store = await start(side);
      const run = new Run(store, sizes);
      await run[scenario]();
      Object.assign(round[side], run.figures);
      console.log(JSON.stringify({ round: at + 1, store: store.version, scenario, ...run.figures }));
    }
  }
}
printTables(rounds);
if (values.chart !== undefined)
  await drawChart(values.chart, (name) =>
    median(rounds.map(({ flotilla, postgres }) => (flotilla[name] ?? Number.NaN) / (postgres[name] ?? Number.NaN))),
  );
