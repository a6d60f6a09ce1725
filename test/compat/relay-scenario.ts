/** Makes every relayed call on an in-memory cluster, and records the messages between the nodes. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { serialize } from 'node:v8';
import { proto } from '../../src/codecs/index.ts';
import { RpcClient } from '../../src/grpc-transport/index.ts';
import { MemoryCluster } from '../../src/testing/memory-cluster.ts';
import { until } from '../support/until.ts';

/** One relayed call. Each message is V8's serialization in Base64. */
export interface RecordedCall {
  readonly name: string;
  readonly request: string;
  /** Later messages from the forwarding node. */
  readonly sent: string[];
  readonly responses: string[];
}

export async function recordRelayedCalls(): Promise<RecordedCall[]> {
  const receiver = createServer((_, response) => response.end('ok')).listen(0, '127.0.0.1');
  await once(receiver, 'listening');
  const cluster = await MemoryCluster.start({ nodes: 3, flags: { 'webhook-allow': ['127.0.0.1/32'] } });
  const calls: RecordedCall[] = [];
  try {
    for (const host of cluster.network.hosts) record(serviceOf(host).relayedCalls, calls);
    const nodes = new Nodes(cluster);
    const node = await nodes.withoutReplica();
    const ids = await events(node);
    await groups(node);
    await webhooks(node, `http://127.0.0.1:${(receiver.address() as AddressInfo).port}/`);
    await derivedState(node, ids);
    await administration(nodes, node);
    return calls;
  } finally {
    await cluster.close();
    receiver.closeAllConnections();
    receiver.close();
  }
}

const serviceOf = (host) => host.node.supervisor.node.service;

function record(relayedCalls, calls: RecordedCall[]): void {
  const encode = (value: unknown): string => serialize(value).toString('base64');
  const answer = relayedCalls.answer.bind(relayedCalls);
  relayedCalls.answer = (relay) => {
    const call: RecordedCall = { name: relay.call.name, request: encode(relay.call.request), sent: [], responses: [] };
    calls.push(call);
    const logged = (log: string[], next) => (message: unknown) => {
      log.push(encode(message));
      return next(message);
    };
    const receive = (onMessage) => relay.receive(logged(call.sent, onMessage));
    const send = logged(call.responses, relay.send);
    return answer({ ...relay, receive, send, sendResultOf: async (read) => send(await read()) });
  };
}

const ADMIN = {
  principal: 'test',
  permissions: [{ actions: ['append', 'read', 'consume', 'manage', 'admin', 'monitor'], streams: [], namespaces: [] }],
};
const NOTHING = new Uint8Array(0);

/** Calls one node over plain gRPC, because the client would go to the leader. */
class Node {
  stream = '';
  readonly host;
  private readonly connection;

  constructor(host, connection) {
    this.host = host;
    this.connection = connection;
  }

  get service() {
    return serviceOf(this.host);
  }

  /** Builds a protocol message with defaults for the omitted fields. */
  message(type: string, fields: object = {}) {
    return { ...proto[type].decode(NOTHING), ...fields };
  }

  call(method: string, fields: object = {}) {
    return this.connection.unaryOf(...this.prepare(method, fields));
  }

  async list(method: string, fields: object = {}) {
    const responses = [];
    await this.connection.serverStreamOf(...this.prepare(method, fields)).receive((each) => void responses.push(each));
    return responses;
  }

  /** Opens a streaming call. `next` waits for the next response of a kind and returns its content. */
  session(method: string, fields?: object) {
    const [service, name, request] = this.prepare(method, fields);
    const connection = new this.connection.constructor(service, this.host.address, {
      security: this.connection.security,
    });
    const call = fields === undefined ? connection.duplex(name) : connection.serverStream(name, request);
    const responses = [];
    call
      .receive((each) => void responses.push(Object.values(each).find((field) => field?.$case)))
      .catch(() => undefined);
    return {
      send: (more: object) => call.send({ ...request, ...more }),
      next: async (kind: string) => {
        await until(`${method} responds with ${kind}`, () => responses.some((each) => each?.$case === kind));
        return responses.splice(
          responses.findIndex((each) => each?.$case === kind),
          1,
        )[0].value;
      },
      close: () => {
        call.cancel();
        connection.close();
      },
    };
  }

  private prepare(name: string, fields: object = {}) {
    const service = Object.values(proto).find((each) => each?.methods?.[name] !== undefined);
    return [service, name, { ...service.methods[name].requestType.decode(NOTHING), stream: this.stream, ...fields }];
  }
}

class Nodes {
  readonly all: Node[];

  constructor(cluster) {
    const security = cluster.network.channelOf();
    this.all = cluster.network.hosts.map(
      (host) => new Node(host, new RpcClient(proto.EventServiceDefinition, host.address, { security })),
    );
  }

  /** A node that does not lead the cluster. */
  get follower(): Node {
    return this.all.find(({ host }) => host.node.member.replication.cluster.group.role !== 'leader');
  }

  /** Returns a node whose `stream` has its only replica on another node. */
  async withoutReplica(): Promise<Node> {
    const node = this.follower;
    const settings = node.message('StreamSettings', {
      maxEvents: 1000,
      maxBytes: 2 ** 30,
      maxAgeMs: 2 ** 30,
      history: 'complete',
    });
    for (let number = 1; node.stream === ''; number++) {
      const { stream } = await node.call('createStream', { stream: `orders-${number}`, replicas: 1, settings });
      if (!stream.actorIds.includes(node.host.actor)) node.stream = stream.name;
    }
    return node;
  }
}

const FILTER = {
  globs: ['/a/**'],
  exclude: ['/a/x'],
  types: ['made'],
  where: [],
  ignoreCase: false,
  subtrees: [],
  templates: [],
  tags: [],
  anyOf: [],
};

function newEvent(node: Node, fields: object = {}) {
  const content = {
    type: 'made',
    contentType: 'application/json',
    data: Buffer.from('{}'),
    metadata: new Map([['by', 'ann']]),
  };
  return node.message('NewEvent', { namespace: '/a/1', ...content, ...fields });
}

async function events(node: Node): Promise<string[]> {
  const { producerId, epoch, incarnation } = await node.call('openProducer', { name: 'till' });
  const stamp = (sequence: number) =>
    node.message('ProducerStamp', { producerId, epoch, sequence, incarnation, firstSentMsAgo: 1 });
  const conditions = [node.message('AppendCondition', { globs: ['/b'], exclude: ['/c'], types: ['made'] })];
  const first = (await node.call('append', { events: [newEvent(node)], producer: stamp(1), conditions })).receipt;
  const producer = node.session('produce');
  producer.send({ requestId: '1', events: [newEvent(node, { parentId: first.firstId })], producer: stamp(2) });
  await producer.next('receipt');
  const conflict = { ...conditions[0], globs: ['/a/1'] };
  producer.send({ requestId: '2', events: [newEvent(node)], producer: stamp(3), conditions: [conflict] });
  await producer.next('failure');
  producer.close();
  const last = (await node.call('append', { events: [newEvent(node), newEvent(node, { namespace: '/b' })] })).receipt;

  if (node.service.events.findReceipt !== undefined) {
    const keyed = () => node.call('append', { events: [newEvent(node, { namespace: '/k' })], idempotencyKey: 'k' });
    await keyed();
    await keyed();
    await node.call('findReceipt', { idempotencyKey: 'k' });
  }

  await node.call('get', { id: first.firstId, incarnation });
  await node.list('read', { filter: FILTER, startAt: first.firstId, endAt: last.lastId, limit: 9, incarnation });
  await node.list('read', { packed: true, sinceMs: 1, untilMs: 2 ** 42 });
  await node.list('read', { packed: true, filter: FILTER, latest: true });
  await node.list('trace', { id: first.firstId, depth: 2, limit: 9 });
  await node.list('listNamespaces', { limit: 9 });
  await node.list('readLog');
  const tail = node.session('read', { tail: true, nonDurable: true, checkpoints: true });
  await tail.next('caughtUp');
  await node.call('publish', { events: [newEvent(node)] });
  await tail.next('nonDurable');
  tail.close();
  // Every node has a replica of the default stream, so its leader forwards these events to the others.
  await node.call('publish', { stream: '', events: [newEvent(node)] });

  const channel = { name: 'made' };
  await node.call('createChannel', { ...channel, filter: FILTER });
  await node.call('getChannel', channel);
  await node.call('listChannels');
  await node.call('deleteChannel', channel);

  const delayed = () => node.call('append', { events: [newEvent(node, { namespace: '/d', delayMs: 3_600_000 })] });
  const scheduled = [await delayed(), await delayed()].map(({ receipt }) => receipt.firstId);
  await node.call('listScheduled', { globs: ['/d'], limit: 1 });
  if (node.service.schedule.show !== undefined) await node.call('getScheduled', { id: scheduled[0], incarnation });
  await node.call('cancelScheduled', { id: scheduled[0], incarnation });
  const appender = { ...ADMIN, permissions: [{ actions: ['append'], streams: [], namespaces: [] }] };
  await node.service.schedule.cancel(appender, { stream: node.stream, id: scheduled[1] });
  return [incarnation, first.firstId];
}

async function groups(node: Node): Promise<void> {
  const [named, group] = [{ name: 'billing' }, { group: 'billing' }];
  const limits = { maxDeliveries: 5, backoffMs: 10, backoffMaxMs: 20, maxInFlight: 9, maxInFlightPerMember: 9 };
  const settings = node.message('GroupSettings', { filter: FILTER, order: 1, ackTimeoutMs: 600_000, ...limits });
  const start = ($case: string, value: unknown) => node.message('GroupStart', { start: { $case, value } });
  await node.call('createGroup', { ...named, settings, start: start('end', true) });
  await node.call('setGroup', { ...named, settings });
  await node.call('resetGroup', { ...named, start: start('sinceMs', 1) });
  await node.call('pauseGroup', named);
  await node.call('resumeGroup', named);

  // Pulling and settling are only available over HTTP, which the in-memory cluster does not serve.
  const { service, stream } = node;
  const [pulled] = await service.groups.pull(ADMIN, { stream, ...named, limit: 1, waitMs: 10_000 });
  await service.groups.settle(ADMIN, { stream, ...named, acknowledged: [pulled.id], refused: [], extended: [] });

  const consumer = node.session('consume');
  const join = node.message('JoinGroup', { stream, ...group, tracksLeases: true });
  consumer.send({ request: { $case: 'join', value: join }, credit: 1 });
  const settle = async (requestId: string, $case: string, value: unknown, append?: object): Promise<void> => {
    const [{ deliveryId }] = (await consumer.next('deliveries')).deliveries;
    const answers = [{ deliveryId, more: 0, outcome: { $case, value } }];
    const settlement = node.message('Settlement', { requestId, answers, append });
    consumer.send({ request: { $case: 'settlement', value: settlement }, credit: 1 });
    await consumer.next('settled');
  };
  await settle('1', 'retry', { afterMs: 1, error: 'busy' });
  await settle('2', 'park', 'invalid');
  await settle('3', 'done', true, node.message('AppendRequest', { events: [newEvent(node, { namespace: '/e' })] }));
  await node.call('getGroup', named);
  await node.call('listGroups');
  if (node.service.groups.jobs !== undefined) {
    await node.call('listJobs', { ...named, limit: 1 });
    await node.call('retryJobs', named);
    await node.call('replayMissed', named);
    await node.call('dropMissed', named);
    await node.call('parkJobs', { ...named, ids: ['9999.1'] });
  }
  consumer.close();

  const selection = { ...group, globs: ['/a/**'], limit: 9 };
  await until('an event is parked', async () => (await node.list('listParked', selection)).length > 0);
  await node.call('replayParked', { ...selection, dryRun: true });
  await service.groups.drop(ADMIN, { stream, ...selection, copyIds: ['100001'.padStart(25, '0')] });
  await node.call('dropParked', selection);
  if (service.groups.respond !== undefined) await singleJobs(node, named);
  await node.call('deleteGroup', named);
}

async function singleJobs(node: Node, named: { name: string }): Promise<void> {
  const { service, stream } = node;
  const { groups } = service;
  const { receipt } = await node.call('append', { events: [newEvent(node), newEvent(node)] });
  const [{ id: deliveryId, event }] = await groups.pull(ADMIN, { stream, ...named, limit: 1, waitMs: 10_000 });
  const events = [{ namespace: '/e', data: Uint8Array.of(1) }];
  await groups.respond(ADMIN, {
    stream,
    ...named,
    response: { deliveryId, events, conditions: [], idempotencyKey: 'r' },
  });
  const job = { ...named, id: receipt.lastId };
  await groups.jobs.waiting(ADMIN, { stream, ...named, limit: 1 });
  await groups.jobs.ofEvent(ADMIN, { stream, id: job.id });
  await node.call('getJob', job);
  await node.call('cancelJob', job);
  if (groups.waits === undefined) return;
  const finished = `${event.id.counter}.${event.id.actor}`;
  await groups.waits.result(ADMIN, { stream, ...named, id: finished, waitMs: 10_000 });
  const waits = [finished, job.id].map((id, at) => ({ waitId: at + 1, id }));
  const request = { stream, ...named, incarnation: '', leaderOnly: false, waits, abandoned: [] };
  const { signal } = new AbortController();
  await groups.waits.serve(ADMIN, { signal, receive: (onRequest) => onRequest(request), answer: () => undefined });
}

async function webhooks(node: Node, url: string): Promise<void> {
  const named = { name: 'mail' };
  const settings = node.message('WebhookSettings', {
    ...{ url, filter: FILTER, order: 1, format: 1, timeoutMs: 10_000, maxDeliveries: 2, backoffMs: 10 },
    ...{ backoffMaxMs: 20, onUndeliverable: 1, maxRedirects: 1, maxPerMinute: 6000, ids: 2 },
    headers: { values: new Map([['x-shop', '1']]) },
  });
  await node.call('createWebhook', { ...named, settings, sendBacklog: true });
  await until('the webhook has made an attempt', async () => {
    return (await node.call('listWebhookAttempts', { ...named, limit: 1 })).attempts.length > 0;
  });
  await node.call('setWebhook', { ...named, settings });
  await node.call('rotateWebhookSecret', { ...named, overlapMs: 1000 });
  for (const method of ['getWebhook', 'listWebhooks', 'pauseWebhook', 'resumeWebhook', 'testWebhook', 'deleteWebhook'])
    await node.call(method, named);
}

async function derivedState(node: Node, [incarnation, id]: string[]): Promise<void> {
  const named = { name: 'totals' };
  const held = { ...named, instance: 'one' };
  const { projection } = await node.call('acquireProjection', {
    ...held,
    filter: FILTER,
    create: true,
    leaseMs: 30_000,
  });
  await node.call('updateProjection', {
    ...held,
    epoch: projection.epoch,
    commit: { expected: '', checkpoint: id },
    hasStarted: true,
  });
  await node.call('getProjection', named);
  await node.call('listProjections');
  await node.call('resetProjection', { ...named, filter: FILTER });
  // Added in 0.3.0.
  if (node.service.projections.skip !== undefined) {
    await node.call('setProjectionFilter', { ...named, filter: { ...FILTER, globs: ['/**'] } });
    await node.call('replayProjectionMissed', named);
    await node.call('dropProjectionMissed', named);
    await node.call('skipProjectionEvent', { ...named, eventId: id });
  }
  await node.call('deleteProjection', named);

  const snapshot = { snapshotKey: 'order', globs: ['/a/1'], incarnation };
  await node.call('saveSnapshot', { ...snapshot, firstCounter: 1, lastId: id, state: Buffer.from('{}') });
  await node.list('read', { ...snapshot, filter: node.message('Filter', snapshot) });
  // Added in 0.3.0.
  if (node.service.aggregates.discardSnapshots !== undefined) await node.call('discardSnapshots');
  if (node.service.erasures === undefined) return;
  await node.call('erase', { filter: node.message('Filter', { globs: ['/nobody'] }), reason: 'request 481' });
  for (const method of ['listErasures', 'exportErasures', 'getPurgeProgress']) await node.call(method);
  // Added in 0.4.0.
  if (node.service.tags !== undefined) await node.call('addTags', { events: [{ id, tags: ['late'] }] });
  if (node.service.definitions === undefined) return;
  const tags = [node.message('DefinitionTag', { name: 'order', completeThrough: id })];
  const definition = { template: '/a/{id}', version: 1, compatibleSince: 1, fingerprints: ['first'], tags };
  await node.call('recordDefinitions', { definitions: [node.message('Definition', definition)] });
  await node.call('listDefinitions');
  // Added in 0.5.0.
  if (node.service.definitions.sampleTags !== undefined)
    await node.call('sampleTags', {
      queries: [node.message('TagQuery', { glob: '/a/*', tagName: 'invoice', start: { $case: 'after', value: '' } })],
    });
  // Added in 0.9.0.
  if (node.service.tags.repair !== undefined)
    await node.call('repairTags', {
      events: [{ id, tags: [], mark: '1:order' }],
      tag: node.message('DerivedTag', { template: '/a/*', name: 'order', version: 1 }),
    });
  await node.call('appendToImport', { name: 'old', revision: 'first', cursor: '1', events: [newEvent(node)] });
  for (const method of ['listImports', 'listImportRanges', 'deleteImport']) await node.call(method, { name: 'old' });
  const name = 'nightly';
  await node.call('setRecurring', { name, cron: '@yearly', event: newEvent(node, { namespace: '/due' }) });
  await node.call('changeRecurring', { name, cron: '@yearly', event: newEvent(node, { namespace: '/due' }) });
  for (const verb of ['trigger', 'pause', 'get']) await node.call(`${verb}Recurring`, { name });
  await node.call('listRecurring');
  const appender = { ...ADMIN, permissions: [{ actions: ['append'], streams: [], namespaces: [] }] };
  for (const verb of ['resume', 'pause', 'delete'])
    await node.service.recurring[verb](appender, { stream: node.stream, name });
}

/** Added in 0.4.0. */
async function backups(node: Node, { host: { actor } }: Node): Promise<void> {
  const { backupProgress, replicaLogs, catalogueBackup } = node.service;
  const [{ incarnation }] = (await catalogueBackup.read(ADMIN)).streams;
  await node.call('append', { stream: '', events: [newEvent(node)] });
  await node.call('recordBackup', { stream: '', incarnation, lastIndex: 1 });
  const position = { index: 1, lastCounter: 0, timeMs: 1, purgedThrough: 0 };
  await backupProgress.recordUpload(ADMIN, { kind: 'uploaded', url: 's3://b', branch: '', uploaded: { 1: position } });
  await backupProgress.survey(ADMIN, [actor], 'heads');
  // These nodes have no bucket, so only the request is recorded.
  const expired = { firstCounter: 2, terms: { ids: [], filter: {} }, erasure: { id: 1, lastIndex: 1, maxEvents: 1 } };
  await backupProgress
    .eraseExpired?.(ADMIN, { actor, stream: 'default', incarnation, ...expired })
    .catch(() => undefined);
  await until(
    'the node reports its lag',
    async () => (await backupProgress.survey(ADMIN, [actor], 'lags'))[0]?.lags[0],
  );
  for await (const _ of replicaLogs.read(ADMIN, { actor, stream: 'default', incarnation, isLong: false }));
}

async function administration(nodes: Nodes, node: Node): Promise<void> {
  const { service, stream } = node;
  const schemas = [{ glob: '/s/**', schema: '{"type":"object"}' }];
  const validation = { schemas, violationPolicy: 1, writer: { producer: 'till' } };
  await node.call('setStream', { settings: node.message('StreamSettings', { maxEvents: 999, ...validation }) });
  if (service.streams.previewRetention !== undefined)
    await node.call('previewRetention', { settings: node.message('StreamSettings', { maxEvents: 1, ...validation }) });
  await node.call('getStream');
  if (service.streams.limits !== undefined) await node.call('getStreamLimits');
  // Any node may lead this stream, and only the others relay the call.
  const keep = async (keepUnfinished: boolean) => {
    const changes = { keepUnfinished, maxBytes: 2 ** 40 };
    for (const each of nodes.all) await each.service.streams.change(ADMIN, { stream: '', changes });
  };
  if (service.groups.respond !== undefined) await keep(true);
  // A follower asks for the retention hold only after it has applied the setting.
  const isShown = async (node: Node) =>
    (await node.service.streams.show(ADMIN, { stream: '' })).settings.keepUnfinished;
  if (service.groups.respond !== undefined)
    for (const each of nodes.all) await until('the node has applied the setting', () => isShown(each));
  for (const each of nodes.all) await each.call('getStream', { stream: '' });
  if (service.groups.respond !== undefined) await keep(false);

  const permissions = [{ actions: ['read'], streams: [stream], namespaces: ['/a/**'], groups: ['billing'] }];
  const account = { name: 'ann', permissions, rateLimits: ['read=9/s'], password: 'a long password' };
  // The followers of the default stream have its leader record these versions.
  for (const each of nodes.all) {
    const kinds = [{ template: `/v${each.host.actor}`, version: 2, compatibleSince: 1 }];
    const versions = { allowUnversioned: true, exemptions: [], kinds };
    await each.call('append', { stream: '', events: [newEvent(each)], versions });
  }
  const { follower } = nodes;
  await follower.call('createApiKey', account);
  await follower.call('setApiKey', account);
  await follower.call('rotateApiKey', { ...account, overlapMs: 1000 });
  await follower.call('revokeApiKey', account);
  await follower.call('createUser', account);
  await follower.call('changePassword', { ...account, user: 'ann', newPassword: 'another long password' });
  await follower.call('deleteUser', account);

  const { actor } = nodes.all.find((each) => each !== node).host;
  for (const each of nodes.all) await each.service.activity.get(ADMIN);
  await service.status.write(ADMIN, { stream, actor, events: [{ topic: 'nodes', type: 'up', data: { actor } }] });
  await service.cluster.hasLetGo(ADMIN, { stream: '', actor, seat: { actor: 9, instance: '0'.repeat(32) }, group: 0 });
  await service.diagnostics?.checkDisk?.(ADMIN, { stream: '', actor });
  if (service.backupProgress !== undefined)
    await backups(
      follower,
      nodes.all.find((each) => each !== follower),
    );
  await service.streams.catalogue.countVoters(ADMIN, { stream });
  const { catalogue } = follower.service.streams;
  const { group } = await catalogue.beginRestore(ADMIN, { stream: 'copy', replicas: 1 });
  await catalogue.endRestore(ADMIN, { stream: 'copy', group, isWhole: false });
  await follower.call('balanceStreams', { dryRun: true });
  await follower.call('deleteStream', { stream });
  await follower.call('drainMember', { actorId: nodes.all.find((each) => each !== follower).host.actor });
}
