/** Defines the record kinds and the interface of replicated state machines. */

export * from './record-kinds.js';
export * from './state-machine.js';
