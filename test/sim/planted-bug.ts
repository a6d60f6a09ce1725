import type { PlantedBug } from '../../src/sim/index.ts';

/**
 * A bug and the seed that last found it. The seed is only a hint that saves time: if it misses, the test searches from
 * seed 1 and prints the seed that finds the bug.
 */
export interface Planted {
  readonly foundWith: number;
  /** Set if the bug needs more than the default number of steps to appear. */
  readonly steps?: number;
  readonly bug: PlantedBug;
}
