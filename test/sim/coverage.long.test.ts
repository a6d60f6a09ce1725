import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { addStats, emptyStats, type Outcome, type SimulationStats, STEPS_DEFAULT } from '../../src/sim/index.ts';
import { scaled } from '../support/scale.ts';

const SEEDS = scaled(40, 300);
const PROCESSES = scaled(1, 2);
/** Scales the required shares down, because a small sample of seeds varies more. */
const TOLERANCE = scaled(0.25, 1);
const COMMAND = fileURLToPath(new URL('../../cli/flotilla.cjs', import.meta.url));

/** The minimum share of seeds in which each scenario must occur for the run to be meaningful. */
const SHARES: Partial<Record<keyof SimulationStats, number>> = {
  truncations: 0.3,
  memberChanges: 0.4,
  lostWrites: 0.2,
  failStops: 0.3,
  damagesRefused: 0.1,
  staleFiles: 0.3,
  staleJournals: 0.05,
  replacements: 0.2,
  quarantines: 0.3,
  rejoins: 0.3,
  joined: 0.5,
  left: 0.5,
  transfers: 0.3,
  unknownOutcomes: 0.3,
  producersOpened: 0.9,
  knownAgain: 0.5,
  sequenceRefusals: 0.9,
  conditionsHeld: 0.4,
  conditionsBroken: 0.4,
  queriesHeld: 0.3,
  queriesBroken: 0.3,
  taggedEventsLoaded: 0.3,
  deliveries: 0.3,
  ordersChanged: 0.08,
  channelsChanged: 0.2,
  aggregateSnapshots: 0.2,
  erasures: 0.15,
  purges: 0.15,
  recordsRead: 0.9,
  retentions: 0.6,
  finishedRetentions: 0.03,
  cuts: 0.6,
  snapshots: 0.25,
  logCopies: 0.2,
  corruptParts: 0.05,
  quiesced: 0.3,
  quiescedReads: 0.2,
  passiveAcknowledgements: 0.5,
  slowSyncs: 0.5,
  globEvents: 0.9,
  indexAnswers: 0.5,
  indexCopies: 0.3,
  crashedCopies: 0.08,
  corruptCopies: 0.08,
  outdatedCopies: 0.05,
  erasuresInCopies: 0.02,
  clocksSet: 0.5,
  outsidersRefused: 0.9,
  agedOut: 0.05,
};
const ELECTIONS_LEAST = 3;
/**
 * The number of seeds that may have too few elections by chance. Each must reach the minimum when rerun with twice the
 * steps.
 */
const CALM_SEEDS_MAX = 3;

/** Runs the seeds through the built CLI. Rejects with the messages of any invariant violations. */
async function simulate(first: number, last: number, steps = STEPS_DEFAULT): Promise<Outcome[]> {
  const args = [COMMAND, 'sim', '--seeds', `${first}..${last}`, '--steps', String(steps), '--json'];
  const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'ignore'] });
  const closed = new Promise<number | null>((resolve) => child.on('close', resolve));
  const outcomes: Outcome[] = [];
  const failures: string[] = [];
  for await (const line of createInterface({ input: child.stdout })) {
    const result: Omit<Outcome, 'stats'> & { figures: SimulationStats; message?: string } = JSON.parse(line);
    if (result.message === undefined) outcomes.push({ stats: result.figures, ...result });
    else failures.push(result.message);
  }
  const code = await closed;
  assert.deepEqual(failures, []);
  assert.equal(code, 0);
  return outcomes;
}

test(`${SEEDS} seeds of ${STEPS_DEFAULT} steps violate no invariant and cover all scenarios`, async (context) => {
  const beginMs = performance.now();
  const share = SEEDS / PROCESSES;
  const ranges = Array.from({ length: PROCESSES }, (_, process) =>
    simulate(process * share + 1, (process + 1) * share),
  );
  const outcomes = (await Promise.all(ranges)).flat();
  const total = emptyStats();
  for (const { stats } of outcomes) addStats(total, stats);
  const steps = outcomes.reduce((sum, outcome) => sum + outcome.steps, 0);
  context.diagnostic(
    `${steps} steps in ${Math.round((performance.now() - beginMs) / 1000)} s: ${JSON.stringify(total)}`,
  );
  assert.equal(outcomes.length, SEEDS);
  assert.ok(steps >= SEEDS * STEPS_DEFAULT);
  const calm = outcomes.filter(({ stats }) => stats.elections < ELECTIONS_LEAST);
  assert.ok(calm.length <= CALM_SEEDS_MAX, `vacuous: ${calm.length} seeds with hardly an election`);
  for (const { seed } of calm) {
    const [longer] = await simulate(seed, seed, 2 * STEPS_DEFAULT);
    const elections = longer?.stats.elections ?? 0;
    assert.ok(elections >= ELECTIONS_LEAST, `vacuous: seed ${seed} with ${elections} elections`);
  }
  for (const [name, least] of Object.entries(SHARES)) {
    const met = outcomes.filter(({ stats }) =>
      Object.entries(stats).some(([figure, count]) => figure === name && count > 0),
    ).length;
    context.diagnostic(`${name} in ${Math.round((100 * met) / SEEDS)} % of the seeds`);
    assert.ok(met >= least * TOLERANCE * SEEDS, `vacuous: ${name} in ${met} of ${SEEDS} seeds`);
  }
});
