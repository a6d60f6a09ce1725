/** Tests that the methods of a delivery honor their abort signal. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, counter } from '../../../src/base/index.ts';
import { Delivery as DeliveryOf } from '../../../src/client/consumers/delivery.ts';
import type { CallOptions, Delivery } from '../../../src/client/index.ts';
import { UNTYPED_FORM } from '../../../src/client/produce/event-form.ts';
import { plainEvent } from '../../../src/client/read/event.ts';

/** Creates a delivery whose leader never responds. */
function delivered(sent: string[]): Delivery {
  const silent = (what: string) => () => {
    sent.push(what);
    return new Promise<never>(() => undefined);
  };
  const answers = {
    stream: 'default',
    signal: new AbortController().signal,
    acknowledge: silent('acknowledge'),
    refuse: silent('refuse'),
    extend: silent('extend'),
    respond: silent('respond'),
  };
  const id = { counter: counter(1), actor: actorId(1) };
  const none = { parentId: undefined, type: undefined, contentType: undefined, metadata: undefined };
  const event = plainEvent({ id, namespace: '/a', timestampMs: 0, data: new Uint8Array(0), ...none });
  return new DeliveryOf(answers, { id: 1, attempt: 1, event }, UNTYPED_FORM);
}

const ANSWERS: Readonly<Record<string, (delivery: Delivery, options: CallOptions) => Promise<unknown>>> = {
  acknowledge: (delivery, options) => delivery.acknowledge(options),
  retry: (delivery, options) => delivery.retry(options),
  park: (delivery, options) => delivery.park('invalid order', options),
  respond: (delivery, options) => delivery.respond([{ namespace: '/b' }], options),
  extend: (delivery, options) => delivery.extend(options),
};

for (const [name, answer] of Object.entries(ANSWERS))
  test(`${name} stops waiting when aborted, and sends nothing if already aborted`, async () => {
    const sent: string[] = [];
    const delivery = delivered(sent);
    await assert.rejects(answer(delivery, { signal: AbortSignal.abort() }), { code: 'CANCELLED' });
    assert.deepEqual([sent, delivery.isSettled], [[], false]);
    const stop = new AbortController();
    const waiting = assert.rejects(answer(delivery, { signal: stop.signal }), { code: 'OUTCOME_UNKNOWN' });
    stop.abort();
    await waiting;
    assert.deepEqual([sent.length, delivery.isSettled], [1, name !== 'extend']);
  });
