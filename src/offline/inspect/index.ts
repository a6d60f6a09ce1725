/** Reads a stopped node's data without changing it. */

// `flotilla dump` applies the same checks to a running node.
export { requireReached, requireSameActor } from './dump.ts';
