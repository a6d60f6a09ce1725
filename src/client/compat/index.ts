/** Deprecated client APIs, kept for backward compatibility. */

import type { Producer } from '../produce/producer.js';

export type { Retry } from '../options/deprecated-options.js';

/** @deprecated Use {@link Producer}. */
export type IdempotentProducer = Producer;
