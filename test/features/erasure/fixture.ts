import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import type { Event, EventInput, FlotillaClient } from '../../../src/client/index.js';
import { toArray } from '../../cluster/compat/to-array.js';
import { filesHolding, newMarker } from '../../support/stored-markers.js';
import { until } from '../../support/until.js';

/** A test person whose events contain a different searchable marker in each field. */
export class Person {
  readonly fields = {
    namespace: newMarker(),
    tag: newMarker(),
    type: newMarker(),
    metadata: newMarker(),
    data: newMarker(),
  };
  readonly markers = Object.values(this.fields);
  readonly namespace = `/people/${this.fields.namespace}`;
  readonly selector = { tags: [this.fields.tag] };

  event(extra: Partial<EventInput> = {}): EventInput {
    const { tag, type, metadata, data } = this.fields;
    return {
      namespace: this.namespace,
      tags: [tag],
      type,
      metadata: { note: metadata },
      data: { name: data },
      ...extra,
    };
  }
}

/** Everything that a read returns about the events, including the system namespaces. */
export async function contents(client: FlotillaClient): Promise<string[]> {
  return (await toArray(client.read({ glob: ['/**', '/$*/**'] }))).map(textOf);
}

export function textOf(event: Event): string {
  return JSON.stringify(event);
}

export function mentions(text: string, { markers }: Person): boolean {
  return markers.some((marker) => text.includes(marker));
}

export async function assertStored(directory: string, markers: readonly string[]): Promise<void> {
  const missing = [...(await filesHolding(directory, markers))].filter(([, files]) => files.length === 0);
  assert.deepEqual(missing, []);
}

export async function assertGone(directory: string, markers: readonly string[]): Promise<void> {
  assert.deepEqual([...new Set([...(await filesHolding(directory, markers)).values()].flat())], []);
}

export async function versionIsActive(client: FlotillaClient): Promise<void> {
  await until('version 5 is active', () => toArray(client.erasures()).then(Boolean, () => false));
}

export const SEGMENTS = ['--segment-bytes', '1MiB'];

/** Fills several segments with batches in which the people's events are mixed with unrelated events. */
export async function populate(client: FlotillaClient, people: readonly Person[], batches = 12): Promise<void> {
  await versionIsActive(client);
  for (let batch = 0; batch < batches; batch++) {
    const filler = () => ({
      namespace: `/other/${batch}`,
      data: { text: randomBytes(36_000).toString('base64') },
    });
    await client.append([filler(), ...people.flatMap((person) => [person.event(), filler()]), filler(), filler()]);
  }
}
