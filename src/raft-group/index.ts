/** Runs Raft groups on top of the consensus core, and declares their storage, network and observer interfaces. */

export type { StateMachine } from '../state-machines/index.js';
export type { OwnOptions } from './group-parts.js';
export { GroupHost, type GroupHostOptions, type HostedGroup } from './host/group-host.js';
export { CacheBudget } from './log/record-cache.js';
export * from './ports.js';
export { RaftGroup } from './raft-group.js';
export { isAdmitted } from './replica-ids.js';
export { CommitWaiters } from './requests/commit-waiters.js';
export { type Deadline, Deadlines } from './time/deadlines.js';
export { type ClockVerdict, GroupTime, trustMs } from './time/group-time.js';
export * from './time/peer-clocks.js';
export { systemClock } from './time/system-clock.js';
