/** The Raft consensus algorithm, as a pure state machine without I/O or timers. */

export * from './configuration.js';
export * from './core.js';
export type { EventRejection, SpaceNeed } from './disk-pressure.js';
export type { HardState, Outbound, PersistStep } from './durability.js';
export type { AppendPlan, ChangeRejection, SnapshotPlan } from './leader.js';
export * from './messages.js';
export * from './quorum.js';
export type { OwnEntry, RaftOutput, ReadResult, Role, Settings } from './server-state.js';
export * from './term-index.js';
