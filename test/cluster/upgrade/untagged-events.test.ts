/** The rules of a typed program hold on the events and definitions of 0.8.0, which neither marked nor repaired. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { z } from 'zod';
import { ATTIC, BOOKED, hotel, NEEDED, untagged } from '../../features/migration/bookings.ts';
import { withCluster } from '../../support/processes/cluster.ts';
import { releasedClientModule } from '../compat/release-build.ts';
import { start } from './releases.ts';

test(
  'no room is booked twice, and free rooms stay bookable',
  withCluster({ nodes: 1 }, async (cluster) => {
    const { FlotillaClient, defineEvents } = await releasedClientModule('38104ce');
    await start(cluster, '38104ce');
    const node = cluster.node(1);
    const data = z.object({ room: z.string().optional() });
    const events = defineEvents({ [BOOKED]: { data, tags: (event) => ({ room: event.data.room }) } });
    await using oldClient = new FlotillaClient({ hosts: node.address });
    const old = oldClient.typed(events);
    await oldClient.produce(untagged('first'));
    await old.migrate();
    await old.produce(events.event(BOOKED, { id: 1 }, {}));
    await old.produce(events.event(BOOKED, { id: 2 }, { room: 'a' }));
    await oldClient.append([untagged(), untagged('attic')]);

    await node.kill('SIGTERM');
    await start(cluster, 'current');
    const client = cluster.client();
    const app = hotel(client);
    await assert.rejects(Array.fromAsync(client.read(ATTIC)), NEEDED);
    for (const room of ['first', 'a', 'attic']) assert.equal(await app.book(room), false, room);
    assert.deepEqual([await app.book('b'), await app.book('b')], [true, false]);
    assert.deepEqual((await app.store.migrate()).problems, []);
    assert.equal((await Array.fromAsync(client.read(ATTIC))).length, 1);
  }),
);
