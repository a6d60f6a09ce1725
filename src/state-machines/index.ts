/** Defines the record kinds and the interface of replicated state machines. */

export * from './record-kinds.ts';
export * from './state-machine.ts';
