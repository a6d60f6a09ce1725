import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { FlotillaError, VERSION_11 } from '../../../src/base/index.ts';
import { MEMBER_REFRESH_MS } from '../../../src/client/connection/member-discovery.ts';
import { FlotillaClient } from '../../../src/client/index.ts';
import { proto } from '../../../src/codecs/index.ts';
import { sessionHandlers } from '../../../src/grpc/session/server-session.ts';
import type { Handlers } from '../../../src/grpc-transport/index.ts';
import { RpcServer } from '../../../src/grpc-transport/server.ts';
import { freePorts } from '../../support/processes/free-ports.ts';
import { until } from '../../support/until.ts';

const GROUP: proto.Group = {
  ...proto.Group.decode(new Uint8Array(0)),
  paused: false,
  name: 'billing',
  settings: {
    filter: {
      globs: [],
      exclude: [],
      types: [],
      where: [],
      tags: [],
      anyOf: [],
      subtrees: [],
      templates: [],
      ignoreCase: false,
    },
    order: proto.GroupOrder.NAMESPACE,
    ackTimeoutMs: 30_000,
    maxDeliveries: 20,
    backoffMs: 1000,
    backoffMaxMs: 300_000,
    maxInFlight: 65_536,
    maxInFlightPerMember: 1000,
    orderBy: [],
    derivedOrder: false,
    rateLimit: undefined,
    holdOnPark: 0,
  },
  generation: 1,
  lag: 1,
  backlog: 1,
  backlogAgeMs: 0,
  backlogComplete: true,
  backlogCountedThrough: 1,
  inFlight: 0,
  members: [],
  acknowledged: 0,
  parked: 0,
  skipped: 0,
  redelivered: 0,
  failing: 0,
  declined: 0,
  throttled: 0,
  postponed: 0,
  heldKeys: 0,
  blockedReason: '',
  missed: 0,
  missedGlobs: [],
};

const EVENT: proto.Event = {
  id: '0000000000000000000100001',
  parentId: '',
  namespace: '/orders/1',
  timestampMs: 1,
  tags: [],
  occurredAt: '',
  deliverAtMs: 0,
  data: Buffer.from('20'),
  type: '',
  contentType: '',
  metadata: new Map(),
};

/** Decoding an empty message gives every field its default, which the encoder requires. */
function response($case, value, fields = {}) {
  return { ...proto.ConsumeResponse.decode(Buffer.alloc(0)), ...fields, response: { $case, value } };
}

type Consume = Handlers<typeof proto.GroupServiceDefinition>['consume'];

/** Starts a node that hosts the consumer group and reports `members` as the cluster members. Returns its address. */
async function serve(context: TestContext, consume: Consume, members = (): string[] => []): Promise<string> {
  const unused = (): Promise<never> => Promise.reject(new FlotillaError('INTERNAL', 'not in this test'));
  const server = new RpcServer({ onInternalError: (error) => process.emitWarning(String(error)) });
  const listMembers = async () => ({
    members: members().map((address) => ({ actorId: 1, address })),
    highestVersion: VERSION_11,
    activeVersion: VERSION_11,
  });
  server.add(proto.SessionServiceDefinition, sessionHandlers({ listMembers, consume }));
  server.add(proto.ClusterServiceDefinition, {
    formCluster: unused,
    removeMember: unused,
    transferLeadership: unused,
    drainMember: unused,
    balanceStreams: unused,
    getStatus: unused,
    listMembers,
  });
  server.add(proto.GroupServiceDefinition, {
    createGroup: async () => ({ group: GROUP }),
    getGroup: unused,
    waitForJobs: unused,
    listGroups: unused,
    resetGroup: unused,
    pauseGroup: unused,
    resumeGroup: unused,
    deleteGroup: unused,
    setGroup: unused,
    listParked: unused,
    replayParked: unused,
    dropParked: unused,
    listJobs: unused,
    retryJobs: unused,
    parkJobs: unused,
    getJob: unused,
    cancelJob: unused,
    replayMissed: unused,
    dropMissed: unused,
    consume,
  });
  context.after(() => server.close(0));
  return `127.0.0.1:${await server.listen('127.0.0.1', 0)}`;
}

function clientOf(context: TestContext, ...hosts: string[]): FlotillaClient {
  const client = new FlotillaClient({ hosts });
  context.after(() => client.close());
  return client;
}

test('a consumer uses a third node when the leader and another node are unreachable', async (context) => {
  const [leaderPort, deadPort] = await freePorts(2);
  const joins: boolean[] = [];
  const done: number[] = [];
  const address = await serve(context, async (stream, call) => {
    call.sendHeaders();
    await stream.receive(({ request }) => {
      if (request?.$case === 'join') {
        const { leaderOnly } = request.value;
        joins.push(leaderOnly);
        if (leaderOnly) throw new FlotillaError('NOT_LEADER', 'elsewhere', { leader: `127.0.0.1:${leaderPort}` });
        void stream.send(response('joined', GROUP));
        const deliveries = [{ deliveryId: 7, attempt: 1, event: EVENT, claim: '' }];
        return stream.send(response('deliveries', { deliveries }));
      }
      if (request?.$case !== 'settlement') return undefined;
      const { requestId, answers } = request.value;
      done.push(...answers.map(({ deliveryId }) => deliveryId));
      return stream.send(response('settled', { requestId, outcome: undefined, expiredIds: [] }));
    });
  });
  const client = clientOf(context, address, `127.0.0.1:${leaderPort}`, `127.0.0.1:${deadPort}`);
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

test('a rejoining consumer fails if its previous stream incarnation no longer exists', async (context) => {
  const asked: unknown[] = [];
  const address = await serve(context, async (stream, call) => {
    call.sendHeaders();
    await stream.receive(async ({ request }) => {
      if (request?.$case !== 'join') return;
      if (asked.push(request.value.incarnation) > 1) throw new FlotillaError('POSITION_MISMATCH', 'recreated');
      await stream.send(response('joined', GROUP, { incarnation: 'first' }));
      throw new FlotillaError('SHUTTING_DOWN', 'the stream is deleted');
    });
  });
  await assert.rejects(
    clientOf(context, address)
      .group('billing')
      .run(() => undefined),
    { code: 'POSITION_MISMATCH' },
  );
  assert.deepEqual(asked, ['', 'first']);
});

test('a consumer that stays connected to one node discovers nodes that join later', async (context) => {
  // Advancing all timers instead would make the session give up on its node.
  const { setInterval: repeat } = globalThis;
  context.mock.method(globalThis, 'setInterval', (run: () => void, ms: number) =>
    repeat(run, ms === MEMBER_REFRESH_MS ? 20 : ms),
  );
  const later = await serve(context, () => Promise.reject(new FlotillaError('NOT_FOUND', 'at the later node')));
  let members: string[] = [];
  let questions = 0;
  const listed = (): string[] => {
    questions++;
    return members;
  };
  const first = await serve(
    context,
    async (stream, call) => {
      call.sendHeaders();
      if (members.length === 0) {
        await stream.send(response('joined', GROUP));
        await until('the client has discovered the members', () => questions > 1);
        const asked = questions;
        members = [later];
        await until('the client has received the member list again', () => questions > asked + 1);
      }
      throw new FlotillaError('NOT_READY', 'this node was removed');
    },
    listed,
  );
  await assert.rejects(
    clientOf(context, first)
      .group('billing')
      .run(() => undefined),
    /at the later node/,
  );
});

test('a consumer rejoins if its node responds to probes but never confirms the join', async (context) => {
  let joins = 0;
  const address = await serve(context, (stream) =>
    stream.receive(() => {
      if (++joins > 1) throw new FlotillaError('NOT_FOUND', 'the second join');
    }),
  );
  const client = new FlotillaClient({ hosts: address, timeoutMs: 2000 });
  context.after(() => client.close());
  await assert.rejects(
    client.group('billing').run(() => undefined),
    /the second join/,
  );
});

test('an acknowledgement that a responsive node never confirms has an unknown outcome', async (context) => {
  const address = await serve(context, async (stream) => {
    const send = ($case, value) => stream.send(response($case, value, { tracksLeases: true, followsChanges: true }));
    await send('joined', GROUP);
    await send('deliveries', { deliveries: [{ deliveryId: 7, attempt: 1, event: EVENT, claim: '' }] });
    await stream.receive(({ request }) =>
      request?.$case === 'settlement' && request.value.answers.length === 0
        ? send('settled', { requestId: request.value.requestId, expiredIds: [] })
        : undefined,
    );
  });
  const client = new FlotillaClient({ hosts: address, timeoutMs: 2000 });
  context.after(() => client.close());
  for await (const delivery of client.group('billing').deliveries()) {
    await assert.rejects(delivery.acknowledge(), { code: 'OUTCOME_UNKNOWN', message: /within 2000 ms/ });
    return;
  }
  assert.fail('the event was not delivered');
});
