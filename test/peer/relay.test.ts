import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FlotillaError } from '../../src/base/index.ts';
import type { InboundRelay, RelayedCall } from '../../src/peer/index.ts';
import { pair, until } from './peer-fixture.ts';

const CALL: RelayedCall = {
  name: 'open',
  principal: 'ann',
  permissions: [{ actions: ['append'], streams: [], namespaces: [], groups: [] }],
  request: { stream: '', metadata: new Map([['key', 'value']]), data: Buffer.from([1, 2, 3]), none: undefined },
};

test('a relayed call carries its principal and permissions and gets a response', async (context) => {
  const heard: unknown[] = [];
  const onRelay = async ({ from, call, send }: InboundRelay): Promise<void> => {
    heard.push({ from, call });
    await send({ epoch: 7 });
  };
  const { a, two } = await pair(context, { onRelay });
  const answers: unknown[] = [];
  for (const isLasting of [false, true])
    await a.links.relay(two.actor, CALL, { isLasting }).receive((answer) => void answers.push(answer));
  assert.deepEqual(answers, [{ epoch: 7 }, { epoch: 7 }]);
  assert.deepEqual(heard, [
    { from: 1, call: CALL },
    { from: 1, call: CALL },
  ]);
});

test('relayed streams are independent, and the leader is notified when one ends', async (context) => {
  const said = new Map<string, number[]>();
  const gone: string[] = [];
  const onRelay = async ({ call, receive, send }: InboundRelay): Promise<void> => {
    const credits: number[] = [];
    said.set(call.principal, credits);
    await receive((credit) => {
      credits.push(Number(credit));
      return send(undefined);
    }).finally(() => gone.push(call.principal));
  };
  const { a, b, two } = await pair(context, { onRelay });
  const relays = ['ann', 'bob'].map((principal) =>
    a.links.relay(two.actor, { ...CALL, principal }, { isLasting: true }),
  );
  const ends = relays.map((relay) => relay.receive(() => undefined).catch((error: unknown) => error));
  // Send without waiting for the handshake.
  for (const value of [1, 2]) for (const relay of relays) void relay.send(value);
  await until(() => said.get('ann')?.length === 2 && said.get('bob')?.length === 2, 'both streams have delivered');
  relays[0]?.cancel();
  await until(() => gone.length === 1, 'the leader is notified');
  assert.deepEqual(gone, ['ann']);
  // Stopping the leader ends the other stream.
  await b.kill();
  assert.ok((await ends[1]) instanceof FlotillaError);
});

test('relaying fails with NO_LEADER if the link to the leader is down', async (context) => {
  const { a, b, two } = await pair(context);
  await b.kill();
  await until(() => a.links.states().get(two.actor) !== 'open', 'the link is down');
  await until(() => {
    try {
      a.links.relay(two.actor, CALL, { isLasting: false }).cancel();
      return false;
    } catch (error) {
      assert.ok(error instanceof FlotillaError);
      assert.equal(error.code, 'NO_LEADER');
      return true;
    }
  }, 'it is rejected locally');
});
