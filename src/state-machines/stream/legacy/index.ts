/** Applies producer records by the rules of release 0.1.0a. */

export { LegacyProducers } from './producers.ts';
export { isLegacyState, LEGACY_RULES_END, LEGACY_RULES_START, rulesAfter } from './rules.ts';
