/** The event that records a cancellation. It stays after the state has forgotten the cancelled job. */

import { type PackedBody, packBody } from '../../../codecs/index.ts';
import { checkAttributes, type Event, type EventId } from '../../../event/index.ts';
import type { ConsumerGroup } from '../../../state-machines/stream/index.ts';

const GENERATION_KEY = 'cancelled-generation';

export function cancelledNamespace(group: string): string {
  return `/$cancelled/${group}`;
}

export interface Cancellation {
  readonly id: EventId;
  /** The caller's metadata for the marker. */
  readonly metadata?: Event['metadata'];
}

export function cancelMarkers({ name, generation }: ConsumerGroup, jobs: readonly Cancellation[]): PackedBody {
  const marker = { namespace: cancelledNamespace(name), data: new Uint8Array(0) };
  return packBody(
    jobs.map(({ id, metadata }) => ({ parentId: id, ...marker, metadata: marked(metadata, generation) })),
  );
}

/** Throws INVALID_ARGUMENT unless a marker can have this metadata. */
export function checkMarkerMetadata(metadata: Event['metadata']): void {
  if (metadata !== undefined) checkAttributes({ metadata: marked(metadata, Number.MAX_SAFE_INTEGER) }, 'cancellation');
}

function marked(metadata: Event['metadata'], generation: number): Map<string, string> {
  return new Map(metadata).set(GENERATION_KEY, String(generation));
}

export function generationOf({ metadata }: Event): number {
  return Number(metadata?.get(GENERATION_KEY));
}
