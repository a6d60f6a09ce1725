/**
 * Compares Flotilla with a PostgreSQL table on the work of an event-sourced service. It alternates between the two,
 * prints one JSON line per run, and ends with tables of the medians.
 *
 * The scenarios are:
 * - standard: gets, loads, commands, claims of new names, cached commands, 16 clients, contention, and a restart
 * - writer: loads while another client appends in bulk
 * - tags: imports, loads and commands with two tags, and then without, on Flotilla only
 * - large: loads of a large log that is not in the page cache, memory, and a restart
 */
import { SECOND_PORT_OFFSET } from '../harness/cluster.ts';
import { print } from '../harness/figures.ts';
import {
  choice,
  choices,
  count,
  defineBenchmark,
  path,
  type Settings,
  seconds,
  UsageError,
} from '../harness/options.ts';
import { drawChart } from './chart.ts';
import { startFlotilla } from './flotilla-store.ts';
import { startPostgres } from './postgres-store.ts';
import { BATCH_EVENTS, Run, type Scenario, type Sizes } from './scenarios.ts';
import { cell, figure, namesIn, postgresBin, printRatios, type Round, ratio, SIDES, type Side } from './sides.ts';
import type { Store } from './store.ts';

const OPTIONS = {
  scenarios: choices('what to measure', ['standard', 'writer', 'tags', 'large'], ['standard', 'writer', 'tags']),
  only: choice('measure one store', SIDES),
  rounds: count('runs on each store', 3),
  events: count('events in the log', 1_000_000, BATCH_EVENTS),
  largeEvents: count('events in the large scenario', 10_000_000, BATCH_EVENTS),
  seconds: seconds('the duration of a measurement', 3),
  warmUp: seconds('seconds of warm-up before it', 5),
  pause: seconds('seconds to wait after the import', 3),
  chart: path('an SVG file for a chart of the ratios'),
};

const TAG_SCENARIOS: readonly Scenario[] = ['tags', 'untagged'];

/** Maps a figure to the baseline figure that it is also compared with. */
const BASELINES: Readonly<Record<string, string>> = {
  'large: uncached loads/s': 'loads/s',
  'commands from 16 clients/s': 'commands/s',
  'contended commands/s': 'commands/s',
  'loads beside a writer/s': 'loads/s',
  'loads by tag/s': 'loads without tags/s',
  'loads by tag after merges/s': 'loads without tags after merges/s',
  'commands on two tags/s': 'commands without tags/s',
  'commands that write two tags/s': 'commands without tags/s',
  'fill with two tags/s': 'fill without tags/s',
  'commands after a start: latency ms': 'commands: latency ms',
};

export const benchmark = defineBenchmark('Loads and commands against the PostgreSQL in POSTGRES_BIN', OPTIONS, compare);

async function compare(settings: Settings<typeof OPTIONS>): Promise<void> {
  const { scenarios, only, chart } = settings;
  const sides = SIDES.filter((side) => side === (only ?? side));
  const bin = postgresBin(sides);
  if (chart !== undefined && (sides.length < 2 || !scenarios.includes('standard')))
    throw new UsageError('--chart: needs the standard scenario on both stores');
  const sizes: Sizes = { ...settings, warmUpSeconds: settings.warmUp, pauseSeconds: settings.pause };
  const start = (side: Side): Promise<Store> =>
    side === 'flotilla'
      ? startFlotilla(settings, BATCH_EVENTS)
      : startPostgres(bin, settings.port + SECOND_PORT_OFFSET);

  const rounds: Round[] = Array.from({ length: settings.rounds }, () => ({ flotilla: {}, postgres: {} }));
  for (const [at, round] of rounds.entries()) {
    for (const scenario of scenarios.flatMap((each) => (each === 'tags' ? TAG_SCENARIOS : [each]))) {
      for (const side of sides.filter((each) => each === 'flotilla' || !TAG_SCENARIOS.includes(scenario))) {
        await using store = await start(side);
        const run = new Run(store, sizes);
        await run[scenario]();
        Object.assign(round[side], run.figures);
        print({ round: at + 1, store: store.version, scenario, ...run.figures });
      }
    }
  }
  printRatios(rounds);
  printBaselines(rounds);
  if (chart !== undefined)
    await drawChart(chart, (name) => ratio(rounds, figure('flotilla', name), figure('postgres', name)));
}

function printBaselines(rounds: readonly Round[]): void {
  const names = namesIn(rounds);
  console.log('\n| Measurement | Relative to | Flotilla | PostgreSQL |\n|---|---|---|---|');
  for (const [name, baseline] of Object.entries(BASELINES)) {
    const relative = (side: Side): string => cell(ratio(rounds, figure(side, name), figure(side, baseline)));
    if (names.has(name) && names.has(baseline))
      console.log(`| ${name} | ${baseline} | ${relative('flotilla')} | ${relative('postgres')} |`);
  }
}
