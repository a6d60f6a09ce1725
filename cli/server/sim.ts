import type { Command } from 'commander';
import type { Outcome, RunOptions, SimulationStats } from '../../src/sim/index.ts';
import { environmentCommand, Settings } from '../io/options.ts';
import { EXIT, note, Output } from '../io/output.ts';
import { endWithNpm } from './stop-requests.ts';

const HELP = `If an invariant fails, prints the seed, the step and a command to reproduce the
failure, and exits with code 1.

Examples:
  $ flotilla sim --seeds 1..100
  $ flotilla sim --seed 4711 --steps 100000`;

const STEPS_MAX = 1_000_000_000;
const PROGRESS_MS = 10_000;

interface SeedRange {
  readonly first: number;
  readonly last: number;
}

/** `flotilla sim`: runs the whole server on simulated disks, networks and clocks. */
export function simCommand(): Command {
  const command = environmentCommand('sim', 'test the server on simulated disks, networks and clocks', HELP)
    .option('--seed <n>', 'run one seed; the same seed always gives the same history')
    .option('--seeds <a..b>', 'run a range of seeds (default: 1..10)')
    .option('--steps <n>', 'steps per seed before faults stop and the cluster must recover (default: 20000)')
    .option('--json', 'print one JSON object per seed')
    .hook('preAction', endWithNpm);
  return command.action(async () => {
    const { runSeed, STEPS_DEFAULT } = await import('../../src/sim/index.ts');
    const settings = new Settings(command);
    const range = seedsOf(settings);
    const steps = settings.integer('steps', 1, STEPS_MAX) ?? STEPS_DEFAULT;
    const output = new Output();
    const failures = await simulate({ ...range, steps, json: settings.flag('json'), output }, runSeed);
    if (failures > 0) process.exitCode = EXIT.failed;
  });
}

export interface SimulateOptions extends SeedRange {
  readonly steps: number;
  readonly json: boolean;
  readonly output: Pick<Output, 'write' | 'flush' | 'closed'>;
}

/** Runs all seeds, even after a failure. Resolves to the number of seeds that failed. */
export async function simulate(
  { first, last, steps, json, output }: SimulateOptions,
  run: (options: RunOptions) => Promise<Outcome>,
): Promise<number> {
  const { addStats, emptyStats, SimulationFailure } = await import('../../src/sim/index.ts');
  const total = emptyStats();
  const beginMs = performance.now();
  let loggedMs = beginMs;
  let ranSeeds = 0;
  let ranSteps = 0;
  let failures = 0;
  const summary = (): string => {
    const seconds = (performance.now() - beginMs) / 1000;
    return `${ranSeeds} of ${last - first + 1} seeds, ${ranSteps} steps, ${Math.round(ranSteps / seconds)} steps/s`;
  };
  for (let seed = first; seed <= last && !output.closed; seed++) {
    try {
      const { stats, traceHash, steps: ran } = await run({ seed, steps });
      addStats(total, stats);
      ranSteps += ran;
      // The JSON keys here and below are a stable interface.
      if (json) await print(output, `${JSON.stringify({ seed, steps: ran, traceHash, figures: stats })}\n`);
    } catch (error) {
      if (!(error instanceof SimulationFailure)) throw error;
      failures++;
      const { step, property, message, replay } = error;
      ranSteps += step;
      const found = { seed, step, property, message, replay };
      await print(output, json ? `${JSON.stringify(found)}\n` : `${message}\n\n`);
    }
    ranSeeds++;
    // Report progress periodically during a long run.
    if (seed === last || performance.now() - loggedMs < PROGRESS_MS) continue;
    loggedMs = performance.now();
    note(summary());
  }
  if (!json) await print(output, `${summary()}${failures > 0 ? `, ${failures} failed` : ''}\n${tableOf(total)}`);
  return failures;
}

function seedsOf(settings: Settings): SeedRange {
  const seed = settings.integer('seed', 0, 2 ** 31 - 1);
  const text = settings.text('seeds');
  if (seed !== undefined && text !== undefined)
    return settings.reject('seeds', 'specify either one seed or a range of them');
  if (seed !== undefined) return { first: seed, last: seed };
  const found = /^(\d{1,10})\.\.(\d{1,10})$/.exec(text ?? '1..10');
  const first = Number(found?.[1]);
  const last = Number(found?.[2]);
  if (found !== null && first <= last && last < 2 ** 31) return { first, last };
  return settings.reject(
    'seeds',
    `${JSON.stringify(text)} is not a valid range; use numbers below 2^31, such as 1..100`,
  );
}

/** Table labels for the statistics whose JSON keys are not self-explanatory. */
const LABELS: Readonly<Record<string, string>> = {
  retentions: 'retention records',
  cuts: 'log compactions',
  transfers: 'leader transfers',
  damages: 'corruptions',
  damagesRefused: 'corruption stops',
  joined: 'nodes added',
  left: 'nodes removed',
  knownAgain: 'deduplicated batches',
  sequenceRefusals: 'sequence rejections',
  conditionsHeld: 'conditions met',
  conditionsBroken: 'conditions failed',
  outsidersRefused: 'impostors rejected',
  indexAnswers: 'index lookups',
  clocksSet: 'clock jumps',
  logTimesSetBack: 'log time resets',
  agedOut: 'age-based deletions',
} satisfies Partial<Record<keyof SimulationStats, string>>;

function tableOf(stats: SimulationStats): string {
  return Object.entries(stats)
    .map(([name, value]) => {
      const label = LABELS[name] ?? name.replace(/[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`);
      return `  ${label.padEnd(20)} ${value}\n`;
    })
    .join('');
}

async function print(output: SimulateOptions['output'], text: string): Promise<void> {
  await output.write(text);
  await output.flush();
}
