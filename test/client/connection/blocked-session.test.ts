import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ClientSession } from '../../../src/client/connection/session/client-session.ts';
import { decodeMessage, packBody, proto } from '../../../src/codecs/index.ts';
import { Outbox } from '../../../src/grpc-transport/index.ts';
import { clientOf, cluster } from '../../support/fakes/fake-cluster.ts';

test('a call that is queued on a blocked session times out, and the session gets no more calls', async (context) => {
  const { log, nodes } = await cluster(1);
  log.append(packBody([{ namespace: '/a', data: Buffer.from('a') }]), 1);
  const { mock } = context.mock.method(ClientSession.prototype, 'start');
  await clientOf(nodes).get('1.1');
  const session = mock.calls.at(-1)?.this;
  assert.ok(session instanceof ClientSession && session.acceptsCalls);

  context.mock.method(Outbox.prototype, 'flush', () => undefined);
  const request = decodeMessage(proto.GetRequest, new Uint8Array(0));
  const getting = session.unaryOf(proto.EventServiceDefinition, 'get', request, { timeoutMs: 1 });
  await assert.rejects(getting, { code: 'DEADLINE_EXCEEDED' });
  assert.equal(session.acceptsCalls, false);
});
