import { messageOf } from '../base/index.ts';
import { Violation } from './checks/violation.ts';
import type { PlantedBug } from './runtime/cluster-options.ts';
import { Simulation } from './simulation.ts';
import type { SimulationStats } from './stats.ts';

export const STEPS_DEFAULT = 20_000;

export interface RunOptions {
  readonly seed: number;
  readonly steps: number;
  readonly bug?: PlantedBug | undefined;
}

export interface Outcome {
  readonly seed: number;
  readonly steps: number;
  readonly traceHash: number;
  readonly stats: SimulationStats;
}

/** A failed run, with the violated property, the step and a command to reproduce it. */
export class SimulationFailure extends Error {
  override readonly name = 'SimulationFailure';
  readonly seed: number;
  readonly step: number;
  readonly property: string;
  readonly replay: string;

  constructor({ seed, steps }: RunOptions, simulation: Simulation, cause: unknown) {
    const property = cause instanceof Violation ? cause.property : 'internal assertions hold';
    const replay = `flotilla sim --seed ${seed} --steps ${steps}`;
    super(
      [`seed ${seed}, step ${simulation.steps}: ${messageOf(cause)}`, simulation.describe(), `replay: ${replay}`].join(
        '\n',
      ),
      {
        cause,
      },
    );
    this.seed = seed;
    this.step = simulation.steps;
    this.property = property;
    this.replay = replay;
  }
}

/** Runs a safety phase with faults, then a liveness phase without any. Rejects with a {@link SimulationFailure}. */
export async function runSeed(options: RunOptions): Promise<Outcome> {
  const simulation = new Simulation(options);
  try {
    await simulation.runSteps(options.steps);
    await simulation.heal();
  } catch (error) {
    throw new SimulationFailure(options, simulation, error);
  }
  const { steps, traceHash, stats } = simulation;
  return { seed: options.seed, steps, traceHash, stats };
}
