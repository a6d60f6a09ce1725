/** Tests event-sourced aggregates under concurrent commands. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { shop } from '../../client/typed/shop.ts';
import { withTestCluster } from '../../support/in-memory.ts';

test(
  'each concurrent command decides on the state left by the others',
  withTestCluster({ nodes: 3 }, async (cluster) => {
    const seats = (name: string) =>
      cluster
        .connect()
        .aggregate<readonly string[]>(`/courses/${name}`, [], (taken, { namespace }) => [...taken, namespace]);
    const take = (course: string, student: number) =>
      seats(course).change((taken) => (taken.length < 5 ? [{ namespace: `/courses/${course}/seats/${student}` }] : []));
    // This name would also match the other course if it were treated as a glob.
    await take('typescrip?', 0);
    const results = await Promise.all(Array.from({ length: 12 }, (_, student) => take('typescript', student)));
    assert.equal(results.filter((receipt) => receipt !== undefined).length, 5);
    assert.equal((await seats('typescript').read()).length, 5);
    assert.equal((await seats('typescrip?').read()).length, 1);
  }),
);

test(
  'a consumer that receives typed events pays a typed order once',
  withTestCluster({ nodes: 1 }, async (cluster) => {
    const client = cluster.connect().typed(shop);
    const order = client.aggregate('/orders/7', { total: 0, isPaid: false }, (state, event) =>
      event.template === '/orders/{id}/paid'
        ? { ...state, isPaid: true }
        : { ...state, total: state.total + event.data.total },
    );
    await order.change(() => [{ namespace: '/orders/7/placed', data: { customer: 'ann', total: 42 } }]);
    for await (const delivery of client.group('billing', { glob: '/orders/*/placed' }).deliveries()) {
      const { params, data } = delivery.event;
      assert.equal(data.total, 42);
      await delivery.respond([{ namespace: `/orders/${params.id}/paid`, data: { by: 'card' } }]);
      break;
    }
    assert.deepEqual(await order.read(), { total: 42, isPaid: true });
    const again = order.change(({ isPaid }) => (isPaid ? [] : [{ namespace: '/orders/7/paid', data: { by: 'cash' } }]));
    assert.equal(await again, undefined);
    const refused = new Error('it is paid');
    await assert.rejects(
      order.change(() => {
        throw refused;
      }),
      refused,
    );
  }),
);

test(
  'concurrent commands share log entries, resolve contention, and survive retention',
  withTestCluster({ nodes: 1 }, async (cluster) => {
    const client = cluster.connect();
    const counter = (name: string) => client.aggregate(name, 0, (count) => count + 1, { history: 'partial' });
    let decisions = 0;
    const increment = (name: string) =>
      counter(name).change((count) => {
        decisions++;
        return [{ namespace: `${name}/added`, data: String(count) }];
      });

    const receipts = await Promise.all(Array.from({ length: 64 }, (_, n) => increment(`/spread/${n}`)));
    assert.equal(decisions, 64);
    assert.ok(new Set(receipts.map((receipt) => receipt?.logIndex)).size < 64);
    for (const [n, receipt] of receipts.entries())
      assert.equal((await client.get(receipt?.id ?? '')).namespace, `/spread/${n}/added`);

    decisions = 0;
    await Promise.all(Array.from({ length: 40 }, () => increment('/hot')));
    const seen: number[] = [];
    for await (const event of client.read({ glob: '/hot/**' })) seen.push(Number(event.text()));
    assert.deepEqual(seen, [...new Array(40).keys()]);
    assert.ok(decisions < 4 * 40, `${decisions} decisions`);

    const states: number[] = [];
    await counter('/hot').change(async (count) => {
      if (states.push(count) === 1) {
        await client.append([{ namespace: '/other' }, { namespace: '/other' }]);
        const { id } = await client.produce({ namespace: '/hot/added' });
        await client.setStream({ maxEvents: 1 });
        await cluster.advanceTime(1000);
        assert.equal((await client.stream()).firstId, id);
      }
      return [{ namespace: '/hot/added' }];
    });
    assert.deepEqual(states, [40, 1]);
  }),
);
