/** Errors, limits, identifiers and small data structures that every layer uses. */

export * from './assert.js';
export * from './binary-search.js';
export * from './bounded-queue.js';
export * from './byte-budget.js';
export * from './bytes.js';
export * from './call-limit.js';
export * from './caller.js';
export * from './cluster-versions.js';
export * from './connection-limit.js';
export * from './consecutive.js';
export * from './control-characters.js';
export * from './descriptor-budget.js';
export * from './dropping-queue.js';
export * from './error-record.js';
export * from './errors.js';
export * from './finding.js';
export * from './identifiers.js';
export * from './limits.js';
export * from './min-heap.js';
export * from './nested-json.js';
export * from './page.js';
export * from './quantities.js';
export * from './random.js';
export * from './rate-limit.js';
export * from './words.js';
export * from './work.js';
