export { LegacyProducers } from './producers.js';
export { isLegacyState, LEGACY_RULES_END, LEGACY_RULES_START, marksLegacyRange, rulesAfter } from './rules.js';
