import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { FlotillaClient, ReadOptions } from '../../../src/client/index.ts';
import { Cluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';

interface Subscriber {
  readonly heard: string[];
  /** Whether the tail had to reconnect to another node, and so may have missed events. */
  hasMoved: boolean;
  /** Whether the tail is currently reconnecting. */
  isMoving: boolean;
}

/** Tails a stream, including non-durable events. Resolves once the tail has caught up. */
async function listen(client: FlotillaClient, options: ReadOptions = {}): Promise<Subscriber> {
  const listening: Subscriber = { heard: [], hasMoved: false, isMoving: false };
  const onReconnect = (): void => {
    listening.hasMoved = true;
    listening.isMoving = true;
  };
  await new Promise<void>((resolve, reject) => {
    const onCaughtUp = (): void => {
      listening.isMoving = false;
      resolve();
    };
    const follow = async (): Promise<void> => {
      const tail = client.tail({ fromNow: true, nonDurable: true, onCaughtUp, onReconnect, ...options });
      for await (const event of tail) listening.heard.push(`${event.durable ? event.id : ''}${event.text()}`);
    };
    // The tail ends when the client is closed.
    follow().catch(reject);
  });
  return listening;
}

/** Asserts that the tail received these events once and in order. Allows gaps if it has reconnected. */
async function assertReceived(listening: Subscriber, texts: readonly string[]): Promise<void> {
  const last = texts.at(-1) ?? '';
  await until(`${last} is received`, () => listening.hasMoved || listening.heard.includes(last));
  const heard = listening.heard.filter((text) => texts.includes(text));
  assert.deepEqual(heard, listening.hasMoved ? texts.filter((text) => heard.includes(text)) : texts);
}

test('non-durable events reach only their subscribers, in order and on any node', async (context) => {
  const cluster = await Cluster.plan({ isSecure: true });
  context.after(() => cluster.close());
  await cluster.start();
  const { ca, identity } = cluster.key;
  const admin = cluster.client({ ca, identity });
  await admin.produce({ namespace: '/a', data: 'stored' });
  const { secret: apiKey } = await admin.access.createKey('part', [
    { actions: ['read', 'append'], namespaces: ['/a/**'] },
  ]);
  const [follower] = await cluster.followers();
  const publisher = cluster.client({ hosts: follower?.address, ca, identity });
  assert.equal(await publisher.publish([{ namespace: '/a/1' }]), 0, 'there are no subscribers');

  const at = (actor: number) => ({ hosts: cluster.node(actor).address, ca });
  const all = await Promise.all([1, 2, 3].map((actor) => listen(cluster.client({ ...at(actor), identity }))));
  const part = await listen(cluster.client({ ...at(2), apiKey }));
  const some = await listen(cluster.client({ ...at(3), identity }), { glob: '/b/*', types: ['moved'] });
  const deaf = await listen(cluster.client({ ...at(1), identity }), { nonDurable: false });

  const publishAndHear = async (from: number): Promise<void> => {
    const texts = Array.from({ length: 50 }, (_, position) => `${from + position}`);
    const isEven = (text: string): boolean => Number(text) % 2 === 0;
    // A publish counts a follower only if it responds in time, and the other tails may all have moved to followers. A
    // tail on the leader ensures a count of at least one.
    const atLeader = await listen(cluster.client({ ...at((await cluster.leader()).actor), identity }));
    const nodes = await Promise.all(
      texts.map((data) => publisher.publish([{ namespace: isEven(data) ? '/a/1' : '/b/1', type: 'moved', data }])),
    );
    await assertReceived(atLeader, texts);
    const fewest = atLeader.hasMoved ? 0 : 1;
    assert.ok(
      nodes.every((count) => count >= fewest && count <= 3),
      nodes.join(),
    );
    for (const each of all) await assertReceived(each, texts);
    await assertReceived(part, texts.filter(isEven));
    await assertReceived(
      some,
      texts.filter((text) => !isEven(text)),
    );
  };
  await publishAndHear(0);
  await admin.transferLeadership(follower?.actor);
  const namespaces = ['/a/again', '/b/again'];
  const listeners = [...all, part, some];
  await until('all tails receive events from the new leader', async () => {
    await publisher.publish(namespaces.map((namespace) => ({ namespace, type: 'moved', data: 'again' })));
    // A tail may receive the event and then lose its node, if that node learned of the new leader too late.
    return listeners.every(({ heard, isMoving }) => heard.includes('again') && !isMoving);
  });
  for (const each of listeners) each.hasMoved = false;
  await publishAndHear(100);
  const { id } = await admin.produce({ namespace: '/a/1', data: 'stored' });
  for (const each of [...all, part, deaf])
    await until('all tails receive the durable event', () => each.heard.includes(`${id}stored`));
  assert.deepEqual(deaf.heard, [`${id}stored`]);
  assert.equal((await admin.stream()).events, 2, 'no non-durable event is stored');

  const leader = await cluster.leader();
  const silent = cluster.nodes.find((node) => node !== follower && node !== leader);
  // The earlier tails may have left a node that was briefly slow.
  for (const { actor } of cluster.nodes) await listen(cluster.client({ ...at(actor), identity }));
  silent?.pause();
  assert.equal(await publisher.publish([{ namespace: '/a/1' }]), 2, 'an unresponsive node does not block a publish');
  silent?.resume();
  await cluster.ready();

  const limited = cluster.client({ ...at(1), apiKey });
  await assert.rejects(limited.publish([{ namespace: '/b/1' }]), { code: 'PERMISSION_DENIED' });
  await assert.rejects(admin.publish([{ namespace: '/$dead/1' }]), { code: 'INVALID_ARGUMENT' });
  await admin.setStream({ schemas: { '/a/**': { type: 'number' } }, deadLetters: true });
  await assert.rejects(admin.publish([{ namespace: '/a/1', data: '"text"' }]), { code: 'SCHEMA_VIOLATION' });
  await admin.setStream({ writer: 'books' });
  await assert.rejects(admin.publish([{ namespace: '/b/1' }]), { code: 'PERMISSION_DENIED' });
});
