/** Runs Raft groups on top of the consensus core, and declares their storage, network and observer interfaces. */

export type { StateMachine } from '../state-machines/index.ts';
export type { OwnOptions } from './group-parts.ts';
export { GroupHost, type GroupHostOptions, type HostedGroup } from './host/group-host.ts';
export { CacheBudget } from './log/record-cache.ts';
export * from './ports.ts';
export { RaftGroup } from './raft-group.ts';
export { isAdmitted } from './replica-ids.ts';
export { CommitWaiters } from './requests/commit-waiters.ts';
export { type Deadline, Deadlines } from './time/deadlines.ts';
export { type ClockVerdict, GroupTime, trustMs } from './time/group-time.ts';
export * from './time/peer-clocks.ts';
export { systemClock } from './time/system-clock.ts';
