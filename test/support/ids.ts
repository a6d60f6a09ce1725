/** The ids in test clusters, which resemble those of a cluster with a past. See docs/internals/testing.md. */
import assert from 'node:assert/strict';
import { actorId, counter } from '../../src/base/index.ts';
import type { FlotillaClient } from '../../src/client/index.ts';
import { formatEventId, parseEventId } from '../../src/event/index.ts';

export interface IdOptions {
  /** The reason why this test needs actor ids from 1, events with their receiver's actor id, and no gap. */
  readonly pristine?: string | undefined;
}

/** The actor id of the first node. `varied-ids.ts` recognizes its nodes by these ids. */
export const FIRST_ACTOR = 701;

/** The number of skipped counters. As in a real gap, they exceed 32 bits, and a later restore continues above them. */
export const GAP = 10 ** 15;

export function firstActorOf({ pristine }: IdOptions): number {
  return pristine ? 1 : FIRST_ACTOR;
}

/** An event's place in its stream, from 1: its counter without the gap. Takes a counter, an id or an event. */
export function ordinalOf(event: number | string | { readonly id: string }): number {
  if (typeof event === 'object') return ordinalOf(event.id);
  const value = typeof event === 'string' ? parseEventId(event, 'id').counter : event;
  // The counters after a real restore are left unchanged.
  return value >= GAP && value < GAP + 2 ** 32 ? value - GAP : value;
}

/** The id of the readable event at this place in the stream. */
export async function idAt(client: Pick<FlotillaClient, 'read'>, ordinal: number): Promise<string> {
  for await (const { id } of client.read()) if (ordinalOf(id) === ordinal) return id;
  return assert.fail(`event ${ordinal} cannot be read`);
}

/** The id of an event in a stream's first batch, for a test that cannot read it. */
export function firstBatchId(ordinal: number): string {
  return formatEventId({ counter: counter(ordinal), actor: actorId(FIRST_ACTOR + 1) });
}

/** An id after the end of the stream. A small counter would be in the gap instead. */
export const FUTURE_ID = `${GAP + 1_000_000}.${FIRST_ACTOR}`;
