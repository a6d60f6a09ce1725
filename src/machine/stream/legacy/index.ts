/** Applies producer records by the rules of release a8c31cb. */

export { LegacyProducers } from './producers.js';
export { isLegacyState, LEGACY_RULES_END, LEGACY_RULES_START, marksLegacyRange, rulesAfter } from './rules.js';
