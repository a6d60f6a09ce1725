/** Tests the server's lower bound on when a request was sent, which must account for delays in transit. */
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { proto } from '../../src/codecs/index.ts';
import { RpcClient } from '../../src/grpc-transport/index.ts';
import { LinkProxy } from '../support/faults/link-proxy.ts';
import { until } from '../support/until.ts';
import { appendRequest, appendResponse, startFixture } from './rpc-fixture.ts';

/** Returns a client that calls through a proxy, and the `sentAfterMs` that the server recorded for each call. */
async function throughProxy(context: TestContext): Promise<{
  readonly proxy: LinkProxy;
  readonly call: () => Promise<unknown>;
  readonly times: number[];
}> {
  const times: number[] = [];
  const { address } = await startFixture(context, {
    append: async (_request, { sentAfterMs }) => {
      times.push(sentAfterMs);
      return appendResponse('1.1');
    },
  });
  const proxy = await LinkProxy.to(Number(address.split(':')[1]));
  const client = new RpcClient(proto.EventServiceDefinition, `127.0.0.1:${proxy.port}`);
  context.after(async () => {
    client.close();
    await proxy.close();
  });
  return { proxy, times, call: () => client.unary('append', appendRequest('')) };
}

test('sentAfterMs starts at the connection time and advances with acknowledged pings', async (context) => {
  const beforeMs = performance.now();
  const { call, times } = await throughProxy(context);
  await call();
  const [first = 0] = times;
  assert.ok(first > beforeMs && first < performance.now());
  await until('a later call reports a later send time', async () => {
    await call();
    return (times.at(-1) ?? 0) > first;
  });
  assert.ok((times.at(-1) ?? 0) < performance.now());
});

test('sentAfterMs is a lower bound on the send time, even for a call delayed in transit', async (context) => {
  const { proxy, call, times } = await throughProxy(context);
  await call();
  proxy.cut();
  const cutMs = performance.now();
  const late = call();
  await until('time has passed', () => performance.now() > cutMs + 300);
  proxy.heal();
  await late;
  assert.ok((times.at(-1) ?? cutMs) < cutMs);
});
