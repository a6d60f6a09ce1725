import assert from 'node:assert/strict';
import { anyKey, type LoadContext, type Verify } from './load.ts';

/** Competing commands, each repeated with its idempotency key until it succeeds. Each event counts its predecessors. */
export function commands({ clients, progress }: LoadContext): Verify {
  const receipts = new Map<string, string>();
  for (const [at, client] of clients.entries()) {
    let [turn, namespace] = [0, '/accounts/0'];
    progress.demand(`commands ${at + 1}`, async () => {
      const key = `${at}-${turn}`;
      const account = client.aggregate(namespace, 0, (count) => count + 1);
      const receipt = await account.change((count) => [{ namespace, data: { key, count } }], { idempotencyKey: key });
      assert.ok(receipt, `command ${key} has no receipt`);
      assert.equal(receipt.id, receipts.get(key) ?? receipt.id, `command ${key} has two receipts`);
      receipts.set(key, receipt.id);
      if (Math.random() < 0.9) [turn, namespace] = [turn + 1, `/accounts/${anyKey()}`];
    });
  }
  return (events) => {
    const counts = new Map<string, number>();
    const stored = new Map<string, string>();
    for (const { id, namespace, data } of events.filter((event) => event.namespace.startsWith('/accounts/'))) {
      const { key, count } = JSON.parse(data);
      assert.equal(count, counts.get(namespace) ?? 0, `${id} was decided on a stale state`);
      assert.ok(!stored.has(key), `${id} repeats command ${key}`);
      counts.set(namespace, count + 1);
      stored.set(key, id);
    }
    for (const [key, id] of receipts) assert.equal(stored.get(key), id, `command ${key} is lost`);
  };
}
