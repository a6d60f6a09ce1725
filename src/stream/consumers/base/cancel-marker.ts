/** The event that records a cancellation. It stays after the state has forgotten the cancelled job. */

import { type PackedBody, packBody } from '../../../codecs/index.js';
import type { Event, EventId } from '../../../event/index.js';
import type { ConsumerGroup } from '../../../state-machines/stream/index.js';

const GENERATION_KEY = 'cancelled-generation';

export function cancelledNamespace(group: string): string {
  return `/$cancelled/${group}`;
}

export function cancelMarkers({ name, generation }: ConsumerGroup, jobs: readonly EventId[]): PackedBody {
  const metadata = new Map([[GENERATION_KEY, String(generation)]]);
  const marker = { namespace: cancelledNamespace(name), data: new Uint8Array(0), metadata };
  return packBody(jobs.map((parentId) => ({ parentId, ...marker })));
}

export function generationOf({ metadata }: Event): number {
  return Number(metadata?.get(GENERATION_KEY));
}
