/** The Raft consensus algorithm, as a pure state machine without I/O or timers. */

export * from './configuration.ts';
export * from './core.ts';
export type { EventRejection, SpaceNeed } from './disk-pressure.ts';
export type { HardState, Outbound, PersistStep } from './durability.ts';
export type { AppendPlan, ChangeRejection, SnapshotPlan } from './leader.ts';
export * from './messages.ts';
export * from './quorum.ts';
export type { OwnEntry, RaftOutput, ReadResult, Role, Settings } from './server-state.ts';
export * from './term-index.ts';
