import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { ignoreFailure } from '../../../../src/base/index.ts';
import type { Delivery } from '../../../../src/client/index.ts';
import { sentMsOf, sentNow } from '../progress.ts';
import type { LoadContext, Verify } from './load.ts';

const SETTINGS = { glob: '/long/*', ackTimeoutMs: 5000, backoffMs: 50, backoffMaxMs: 500, maxDeliveries: 1000 };
/** Longer than a lease, so that a job needs renewals and meets most faults. */
const RUN_MS = 8000;
/** Enough that a job seldom waits for an earlier one, although some do. */
const KEYS = 24;

/** Jobs of workers with `maxRunMs`. No ordering key may have live signals in two of them. */
export async function longJobs({ clients, ledger, progress }: LoadContext): Promise<Verify> {
  const finished = progress.track('long jobs');
  const live = new Map<string, Delivery>();
  const handle = async (delivery: Delivery): Promise<void> => {
    const { event, signal } = delivery;
    const rival = live.get(event.namespace);
    // The failure of a handler would not end the run.
    if (rival?.signal.aborted === false)
      process.nextTick(assert.fail, `job ${event.id} started while ${rival.event.id} had a live signal`);
    live.set(event.namespace, delivery);
    await sleep(RUN_MS * Math.random() ** 2, undefined, { signal }).catch(ignoreFailure);
    if (live.get(event.namespace) === delivery) live.delete(event.namespace);
    await delivery.respond([{ namespace: '/long-results', data: event.id }]);
    finished(sentMsOf(event));
  };
  const onFailure = (error: unknown, { event }: Delivery): void => progress.tolerate(`long job ${event.id}`, error);
  for (const client of clients) {
    const group = client.group('long', SETTINGS);
    await group.create();
    void group.run(handle, { maxRunMs: 10 * RUN_MS, onFailure });
  }
  progress.repeat('adding long jobs', () =>
    ledger.append(clients[0], { namespace: `/long/${Math.floor(Math.random() * KEYS)}`, metadata: sentNow() }),
  );

  return (events) => {
    const jobs = events.filter(({ namespace }) => namespace.startsWith('/long/')).map(({ id }) => id);
    const results = events.filter(({ namespace }) => namespace === '/long-results').map(({ data }) => data);
    assert.deepEqual(results.toSorted(), jobs, 'each long job has exactly one response');
  };
}
