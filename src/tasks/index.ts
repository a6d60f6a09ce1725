/** The layout of task runs in a stream, their record, and every decision about it. */

export * from './attempts.ts';
export * from './base.ts';
export * from './change.ts';
export * from './children.ts';
export * from './control.ts';
export * from './describe.ts';
export * from './encoding.ts';
export * from './extended-form.ts';
export * from './fold.ts';
export * from './layout.ts';
export * from './listing.ts';
export * from './machine.ts';
export * from './machine-terms.ts';
export * from './record.ts';
export * from './run-events.ts';
export * from './sending.ts';
export * from './signals.ts';
export * from './store.ts';
