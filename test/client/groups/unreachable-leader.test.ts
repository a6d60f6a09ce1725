import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FlotillaError } from '../../../src/base/index.js';
import { FlotillaClient } from '../../../src/client/index.js';
import { RpcServer } from '../../../src/rpc/server.js';
import { proto } from '../../../src/wire/index.js';
import { freePorts } from '../../support/free-ports.js';

const GROUP: proto.Group = {
  name: 'billing',
  settings: {
    filter: { globs: [], exclude: [], types: [], where: [], ignoreCase: false },
    order: proto.GroupOrder.NAMESPACE,
    ackTimeoutMs: 30_000,
    maxDeliveries: 20,
    backoffMs: 1000,
    backoffMaxMs: 300_000,
    maxInFlight: 65_536,
    maxInFlightPerMember: 1000,
  },
  generation: 1,
  lag: 1,
  inFlight: 0,
  members: [],
  acknowledged: 0,
  parked: 0,
  skipped: 0,
  redelivered: 0,
};

const EVENT: proto.Event = {
  id: '0000000000000000000100001',
  parentId: '',
  namespace: '/orders/1',
  timestampMs: 1,
  data: Buffer.from('20'),
  type: '',
  contentType: '',
  metadata: new Map(),
};

test('where the leader does not answer a member gets its events by way of another node', async (context) => {
  const [leaderPort] = await freePorts(1);
  const joins: boolean[] = [];
  const done: number[] = [];
  const unused = (): Promise<never> => Promise.reject(new FlotillaError('INTERNAL', 'not in this test'));
  const server = new RpcServer({ onInternalError: (error) => process.emitWarning(String(error)) });
  server.add(proto.ClusterServiceDefinition, {
    formCluster: unused,
    removeMember: unused,
    transferLeadership: unused,
    drainMember: unused,
    balanceStreams: unused,
    getStatus: unused,
    listMembers: async () => ({ members: [] }),
  });
  server.add(proto.GroupServiceDefinition, {
    createGroup: async () => ({ group: GROUP }),
    getGroup: unused,
    listGroups: unused,
    resetGroup: unused,
    deleteGroup: unused,
    setGroup: unused,
    listParked: unused,
    replayParked: unused,
    dropParked: unused,
    consume: async (stream, call) => {
      call.sendHeaders();
      await stream.receive(({ request }) => {
        if (request?.$case === 'join') {
          const { leaderOnly } = request.value;
          joins.push(leaderOnly);
          if (leaderOnly) throw new FlotillaError('NOT_LEADER', 'elsewhere', { leader: `127.0.0.1:${leaderPort}` });
          void stream.send({ response: { $case: 'joined', value: GROUP } });
          const deliveries = [{ deliveryId: 7, attempt: 1, event: EVENT }];
          return stream.send({ response: { $case: 'deliveries', value: { deliveries } } });
        }
        if (request?.$case !== 'settlement') return undefined;
        const { requestId, answers } = request.value;
        done.push(...answers.map(({ deliveryId }) => deliveryId));
        return stream.send({ response: { $case: 'settled', value: { requestId, outcome: undefined } } });
      });
    },
  });
  const port = await server.listen('127.0.0.1', 0);
  const client = new FlotillaClient({ hosts: `127.0.0.1:${port}` });
  context.after(async () => {
    await client.close();
    await server.close(0);
  });
  const stopping = new AbortController();
  await client.group('billing').run(
    async (delivery) => {
      await delivery.acknowledge();
      stopping.abort();
    },
    { signal: stopping.signal },
  );
  assert.deepEqual(done, [7]);
  assert.deepEqual(joins, [true, true, false], 'the leader itself was tried first');
});
