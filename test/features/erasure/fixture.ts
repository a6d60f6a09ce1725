import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import type { TestContext } from 'node:test';
import type { Event, EventInput, FlotillaClient } from '../../../src/client/index.ts';
import { Receiver } from '../../support/clients/receiver.ts';
import type { Cluster } from '../../support/processes/cluster.ts';
import { filesHolding, newMarker } from '../../support/stored-markers.ts';
import { until } from '../../support/until.ts';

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
  return (await Array.fromAsync(client.read({ glob: ['/**', '/$*/**'] }))).map(textOf);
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
  await until('version 5 is active', () => Array.fromAsync(client.erasures()).then(Boolean, () => false));
}

/** Small segments, and the webhook target of {@link plantEverywhere}. */
export const NODE_ARGS = ['--segment-bytes', '1MiB', '--webhook-allow', '127.0.0.1'];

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

/**
 * Stores a person's data in every form that a stream has, next to the data of another person. Returns the markers that
 * erasing the first person must remove.
 */
export async function plantEverywhere(
  cluster: Cluster,
  context: TestContext,
  [ann, bob]: readonly [Person, Person],
  batches = 8,
): Promise<string[]> {
  const client = cluster.client({ compression: false });
  const compressing = cluster.client({ compression: true });
  const markers = [...ann.markers];
  const marker = (): string => markers[markers.push(newMarker()) - 1] ?? '';
  await populate(client, [ann, bob], batches);
  const text = `${marker()} `.repeat(2000);
  await compressing.append([ann.event({ data: { text } }), bob.event({ data: { text: 'x'.repeat(9000) } })]);
  await client.setStream({ schemas: { '/people/*': { type: 'object' } }, deadLetters: true });
  await client.append([
    ann.event({ data: { due: marker() }, delayMs: 1 }),
    ann.event({ data: { pending: marker() }, delayMs: 3_600_000 }),
    ann.event({ data: ['dead', marker()] }),
  ]);
  const snapshot = { name: 'all', version: 1, every: 1 };
  await client.aggregate({ glob: '/people/*' }, marker(), (state) => state, { snapshot }).read();
  for await (const delivery of client.group('mail', { glob: '/people/*', order: 'all' }).deliveries()) {
    await delivery.park(marker());
    break;
  }

  const answer = marker();
  const receiver = await Receiver.start(() => (response) => response.writeHead(500).end(answer));
  context.after(() => receiver.stop());
  const hook = client.webhook('hook');
  await hook.create({ url: receiver.url, glob: '/people/*', maxDeliveries: 1, start: 'beginning' });
  await until('all events are parked', async () => (await hook.info()).parked === 2 * batches + 3);
  await hook.pause();
  // Append more, so that the webhook's response bodies are also stored in the checkpoint of a later segment.
  await populate(client, [ann], 6);
  const own = (await contents(client)).filter((each) => mentions(each, ann));
  for (const root of ['/$parked', '/$dead', '/$due'])
    assert.ok(
      own.some((each) => each.includes(root)),
      root,
    );
  await Promise.all([client.close(), compressing.close()]);
  return markers;
}

/** Waits until each kind of file in a replica holds one of the markers, and then checks that none is missing. */
export async function assertStoredEverywhere(directory: string, markers: readonly string[]): Promise<void> {
  let missing = [/\.ldb$/, /\.log$/, /\.part$/, /checkpoint$/];
  await until('segments, the index and a checkpoint hold markers', async () => {
    const files = [...(await filesHolding(directory, markers)).values()].flat();
    missing = missing.filter((kind) => !files.some((file) => kind.test(file)));
    return missing.length === 0;
  });
  await assertStored(directory, markers);
}
