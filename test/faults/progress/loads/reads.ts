import assert from 'node:assert/strict';
import { until } from '../../../support/until.ts';
import { pick } from '../../mixed/fault-context.ts';
import { eventsOf } from '../../mixed/stream-ledger.ts';
import { sentMsOf } from '../progress.ts';
import type { LoadContext, Verify } from './load.ts';

/** A tail, and reads of old and new events, which must agree with it. The tail also sees the recurring schedule. */
export function reads({ clients, progress }: LoadContext): Verify {
  const tailed: { id: string; namespace: string }[] = [];
  const [tailGot, scheduleRan] = [progress.track('tail'), progress.track('recurring schedule')];
  let sentMs = 0;
  const tail = async (): Promise<void> => {
    for await (const event of clients[0].tail({ startAfter: tailed.at(-1)?.id })) {
      if (isKept(event)) tailed.push({ id: event.id, namespace: event.namespace });
      sentMs = Math.max(sentMs, sentMsOf(event));
      tailGot(sentMs);
      if (event.namespace === '/ticks') scheduleRan(sentMs);
    }
  };
  void tail();

  progress.demand('reads', async () => {
    if (tailed.length === 0) return false;
    const client = pick(Math.random, clients);
    const { id, namespace: glob } = pick(Math.random, tailed);
    const known = tailed.filter((event) => event.namespace === glob && event.id > id).map(idOf);
    const [last] = await eventsOf(client, { glob, backwards: true, limit: 1, consistency: 'confirmed' });
    assert.ok(last && last.id >= (known.at(-1) ?? id), `a confirmed read of ${glob} ended at ${last?.id}`);
    const page = await eventsOf(client, { glob, startAfter: id, limit: 3, consistency: 'confirmed' });
    assert.deepEqual(page.slice(0, known.length).map(idOf), known.slice(0, 3), `a read of ${glob} after ${id} differs`);
    for await (const { namespace } of client.namespaces(glob)) assert.equal(namespace, glob);
    return true;
  });

  return async (events) => {
    const expected = events.filter(isKept).map(idOf);
    await until('the tail has caught up', () => (tailed.at(-1)?.id ?? '') >= (expected.at(-1) ?? ''));
    assert.deepEqual(tailed.slice(0, expected.length).map(idOf), expected);
  };
}

/** Appends through each node, which must then serve the event. A faulty node may refuse or hang instead. */
export function ownWrites({ cluster, ledger, progress }: LoadContext): void {
  for (const host of cluster.hosts) {
    const client = cluster.connectTo(host, 'pinned');
    const namespace = `/own/${cluster.hosts.indexOf(host) + 1}`;
    const check = async (): Promise<boolean> => {
      const id = await ledger.append(client, { namespace });
      if (id === undefined) return false;
      const { node } = host;
      const [last] = await eventsOf(client, { glob: namespace, backwards: true, limit: 1, consistency: 'local' });
      // A node that restarts has to learn again which events are committed.
      if (host.node === node)
        assert.ok(last && last.id >= id, `${host.address} acknowledged ${id}, but has ${last?.id}`);
      return true;
    };
    progress.repeat(`own writes on ${host.address}`, async () => {
      const isDone = await check();
      // The critical moment is when the node stops forwarding requests.
      const isCatchingUp = () => host.pressure === 'ok' && cluster.replicaOn(host)?.members.isCatchingUp;
      for (let left = 20; left > 0 && isCatchingUp(); left--) await check();
      return isDone;
    });
  }
}

function isKept({ namespace }: { namespace: string }): boolean {
  return !namespace.startsWith('/people/');
}

function idOf({ id }: { id: string }): string {
  return id;
}
