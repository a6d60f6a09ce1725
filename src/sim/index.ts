/** A deterministic simulator that runs a cluster under injected faults and checks invariants after every step. */

export { Violation } from './checks/violation.ts';
export { type Outcome, type RunOptions, runSeed, SimulationFailure, STEPS_DEFAULT } from './run-seed.ts';
export type { PlantedBug } from './runtime/cluster-options.ts';
export { SimulatedDisk } from './runtime/disk.ts';
export type { Packet } from './runtime/process.ts';
export { EventQueue } from './runtime/time.ts';
export { addStats, emptyStats, type SimulationStats, statNames } from './stats.ts';
