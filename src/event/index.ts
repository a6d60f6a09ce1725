/** Events and their ids, batch headers, namespaces, globs, tags, queries and append conditions. */

export * from './append-condition.js';
export * from './batch-header.js';
export * from './body-header.js';
export * from './erased.js';
export * from './event.js';
export * from './glob.js';
export * from './grant-input.js';
export * from './idempotency-key.js';
export * from './literal-parameters.js';
export * from './names.js';
export * from './namespace-filter.js';
export * from './namespace-patterns.js';
export * from './occurrence.js';
export * from './order-advice.js';
export * from './ordering.js';
export * from './parameter-escaping.js';
export * from './plain-size.js';
export * from './query.js';
export * from './query-input.js';
export * from './schedule.js';
export * from './strict-selection.js';
export * from './tags.js';
export * from './template-overlap.js';
export { TermNames } from './term-names.js';
export { excerpt, shorten, utf8Length } from './text.js';
export * from './version-metadata.js';
