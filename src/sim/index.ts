/** A deterministic simulator that runs a cluster under injected faults and checks invariants after every step. */

export { Violation } from './checks/violation.js';
export { type Outcome, type RunOptions, runSeed, SimulationFailure, STEPS_DEFAULT } from './run-seed.js';
export type { PlantedBug } from './runtime/cluster-options.js';
export { SimulatedDisk } from './runtime/disk.js';
export type { Packet } from './runtime/process.js';
export { EventQueue } from './runtime/time.js';
export { addStats, emptyStats, type SimulationStats, statNames } from './stats.js';
