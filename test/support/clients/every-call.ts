/** Every call of the client that contacts a node, for tests of what must hold for all of them. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Delivery, defineEvents, defineTask, type FlotillaClient } from '../../../src/client/index.ts';
import { ROOT } from '../processes/command-process.ts';

/** By `Class.method`, optionally followed by a description of the variant. */
export type Calls = Record<string, () => Promise<unknown>>;

const ID = '0000000000000000000100001';
const EVENT = { namespace: '/a' };
const HOOK = 'http://127.0.0.1:1/hook';
const GRANTS = [{ actions: ['read'] }] as const;
const PASSWORD = 'long enough';
const EVENTS = defineEvents({ '/orders/{id}/placed': { tags: () => ({ shop: 'one' }) } });
const TASK = defineTask('task');
const DRAFT = EVENTS.event('/orders/{id}/placed', { id: '7' });

const first = (items: AsyncIterable<unknown>) => items[Symbol.asyncIterator]().next();
const count = (events: number): number => events + 1;
const rowsOf =
  <Input>(event: Input) =>
  () => [{ cursor: '1', event }];

/** `argumentsOf` has a list for each method. An iterator is advanced once. */
function callsOf(name: string, target: object, argumentsOf: Record<string, readonly unknown[]>): Calls {
  const entries = Object.entries(argumentsOf).map(([title, args]) => {
    const [method = ''] = title.split(' ');
    const call = async (): Promise<unknown> => {
      const result = Reflect.get(target, method).apply(target, args);
      return await (Symbol.asyncIterator in result ? first(result) : result);
    };
    return [`${name}.${title}`, call];
  });
  return Object.fromEntries(entries);
}

function without(names: string): Record<string, []> {
  return Object.fromEntries(names.split(/\s+/).map((name) => [name, []]));
}

const STREAM_CALLS = {
  ...without(`recurringSchedules discardSnapshots erasures exportErasures definitions imports groups projections
    channels webhooks`),
  findReceipt: ['key'],
  trace: [ID],
  scheduledState: [ID],
  cancelScheduled: [ID],
  deleteImport: ['rows'],
};

function appendsOf(event: unknown) {
  return { produce: [event], append: [[event]], respond: [{ id: ID }, [event]] };
}

function eventCallsOf(event: unknown, aggregate: unknown) {
  return {
    ...appendsOf(event),
    ...without('read readBatches tail scheduled namespaces'),
    'append with a key': [[event], { idempotencyKey: 'key' }],
    'append with a condition': [[event], { expectNone: '/orders/**' }],
    'read of a few events': [{ limit: 1 }],
    publish: [[event]],
    openProducer: ['other'],
    import: ['rows', rowsOf(event)],
    verifyImport: ['rows', rowsOf(event)],
    get: [ID],
    change: [{ aggregate }, () => [event]],
    erase: [{ glob: '/orders/**' }, { maxEvents: 1 }],
  };
}

/** The calls that need no earlier response. */
export function everyCall(client: FlotillaClient): Calls {
  const typed = client.typed(EVENTS);
  const aggregate = client.aggregate('/a', 0, count);
  const byTag = typed.aggregate({ tags: ['shop:one'] }, 0, count);
  const queued = Array.from({ length: 8 }, (_, at) => [`publish behind ${at + 1} more`, [[EVENT]]]);
  return {
    ...callsOf('FlotillaClient', client, {
      ...eventCallsOf(EVENT, aggregate),
      ...Object.fromEntries(queued),
      ...without('receivers'),
      'produce of a large event': [{ namespace: '/a', data: Buffer.alloc(900_000) }],
      importedRanges: ['rows'],
      addTags: [[{ id: ID, tags: ['a:b'] }]],
    }),
    ...callsOf('StreamCalls', client, STREAM_CALLS),
    ...callsOf('Administration', client, {
      ...without('diagnose status transferLeadership balanceStreams streams stream backupStatus readLog readCatalogue'),
      formCluster: [['127.0.0.1:1']],
      removeMember: [2],
      drainMember: [2],
      endDrain: [2],
      streamNamed: ['default'],
      createStream: ['other'],
      deleteStream: ['other'],
      setStream: [{ maxEvents: 1000 }],
      restoreLog: ['copy', { checkpoint: new Uint8Array(1), records: () => [] }],
    }),
    ...callsOf('Access', client.access, {
      ...without('keys users'),
      createKey: ['key', GRANTS],
      key: ['key'],
      setKey: ['key', { permissions: GRANTS }],
      rotateKey: ['key'],
      revokeKey: ['key'],
      createUser: ['ann', PASSWORD, GRANTS],
      user: ['ann'],
      setPassword: ['ann', PASSWORD],
      changePassword: [PASSWORD, PASSWORD, { user: 'ann' }],
      deleteUser: ['ann'],
      createToken: [{ user: 'ann', password: PASSWORD }],
    }),
    ...callsOf('Channel', client.channel('channel'), without('create info delete')),
    ...callsOf('RecurringSchedule', client.recurring('poll'), {
      ...without('info pause resume trigger delete'),
      set: [{ everyMs: 60_000, event: EVENT }],
    }),
    ...callsOf('Webhook', client.webhook('hook'), {
      ...without('info pause resume delete rotateSecret test attempts'),
      create: [{ url: HOOK }],
      set: [{ url: HOOK }],
    }),
    ...callsOf('Aggregate', aggregate, {
      ...without('read load'),
      change: [() => [EVENT]],
      'change with a key': [() => [EVENT], { idempotencyKey: 'command' }],
    }),
    ...callsOf('Aggregate', byTag, { 'read by a tag': [], 'change by a tag': [() => [DRAFT]] }),
    ...callsOf('ConsumerGroup', client.group('group', { glob: '/a' }), {
      ...without(`create info setFilter pause resume delete jobs retryNow parked replayParked dropParked replayMissed
        dropMissed`),
      set: [{ maxDeliveries: 2 }],
      reset: ['end'],
      job: [ID],
      cancel: [ID],
      enqueue: [EVENT],
      parkNow: [{ ids: [ID] }],
    }),
    ...callsOf('Projection', client.projection('projection', { glob: '/a' }), {
      ...without('create waitFor rebuild skip setFilter replayMissed dropMissed info delete'),
      seek: [ID],
    }),
    ...callsOf('Task', client.task(TASK), without('start list')),
    ...callsOf('Run', client.task(TASK).get('run'), {
      ...without('info result cancel retry progress'),
      send: ['approval', true],
    }),
    ...callsOf('TypedClient', typed, { ...eventCallsOf(DRAFT, byTag), migrate: [] }),
  };
}

/** The calls that outlast any outage, and so end only with their signal. */
export function endlessCalls(client: FlotillaClient, signal: AbortSignal): Calls {
  const handler = () => sleep(0);
  return {
    ...callsOf('ConsumerGroup', client.group('workers', { glob: '/**/*' }), {
      run: [handler, { signal }],
      deliveries: [{ signal }],
      waitFor: [ID, { signal }],
    }),
    ...callsOf('Projection', client.projection('view'), { run: [handler, { signal }] }),
    ...callsOf('Task', client.task(TASK), { work: [handler, { signal }] }),
  };
}

const LEASE_MS = 4000;
const SETTLEMENTS = {
  ...without('acknowledge retry extend'),
  postpone: [{ afterMs: 1 }],
  park: ['why'],
  respond: [[EVENT]],
};

/** Obtains the objects that only a response provides, and returns their calls. `signal` stops their workers. */
export async function callsOfResults(client: FlotillaClient, name: string, signal: AbortSignal): Promise<Calls> {
  const namespace = `/${name}`;
  const calls: Calls = {};
  await client.produce({ namespace });
  for (const [method, args] of Object.entries(SETTLEMENTS)) {
    // A job that has run for a while repeats its answer until its lease ends, so that it outlasts a failover.
    const group = client.group(`${name}-${method}`, { glob: namespace, ackTimeoutMs: LEASE_MS });
    const deliveries = group.deliveries({ signal });
    const delivery: Delivery | undefined = (await deliveries.next()).value ?? undefined;
    assert.ok(delivery);
    Object.assign(calls, callsOf('Delivery', delivery, { [method]: args }));
  }
  await client.produce({ namespace: `${namespace}-erased` });
  const erasure = await client.erase({ glob: `${namespace}-erased` });
  return {
    ...calls,
    ...callsOf('Erasure', erasure, without('progress backupProgress poll purged')),
    ...callsOf('Producer', await client.openProducer(name), appendsOf(EVENT)),
    ...callsOf('TypedProducer', await client.typed(EVENTS).openProducer(`${name}-typed`), appendsOf(DRAFT)),
  };
}

/** The file of each class, and its public methods that send nothing, or only on behalf of the calls above. */
const CLASSES: Readonly<Record<string, readonly [file: string, local: string]>> = {
  ['FlotillaClient']: [
    'client',
    'forStream withMetadata group task aggregate projection typed channel recurring webhook drained close ' +
      'keepsRunBases',
  ],
  // `recordBackup` never rejects, and has a fixed timeout.
  ['Administration']: ['admin/administration', 'recordBackup streamLimits'],
  ['Access']: ['admin/access', ''],
  ['Channel']: ['admin/channel', ''],
  ['RecurringSchedule']: ['admin/recurring', ''],
  ['Webhook']: ['admin/webhook', ''],
  ['Erasure']: ['admin/erasure', 'backupIn progressIn'],
  ['Aggregate']: ['aggregates/aggregate', ''],
  ['ConsumerGroup']: ['consumers/consumer-group', 'runUntimed'],
  ['Delivery']: ['consumers/delivery', 'respondEncoded'],
  ['Projection']: ['projections/projection', ''],
  ['Producer']: ['produce/producer', 'drained close expectCommand appendChecked submit submitResponse'],
  ['StreamCalls']: ['admin/stream-calls', ''],
  ['Task']: ['tasks/task', 'draft get'],
  ['Run']: ['tasks/run', 'draft'],
  ['TypedClient']: [
    'typed/typed-client',
    'forStream withMetadata recurring channel webhook group task projection aggregate drained close',
  ],
  ['TypedProducer']: ['typed/typed-producer', 'drained close'],
};

/** The public methods that `calls` lack. They are read from the source, because only that marks the private ones. */
export function methodsMissingFrom(calls: Calls): string[] {
  return Object.entries(CLASSES).flatMap(([name, [file, local]]) => {
    const source = readFileSync(join(ROOT, 'src/client', `${file}.ts`), 'utf8');
    const [body] = new RegExp(`^export (?:abstract )?class ${name}\\b.*?^}`, 'ms').exec(source) ?? [];
    assert.ok(body, `${file}.ts defines ${name}`);
    return [...body.matchAll(/^ {2}(?:async )?\*?(\w+)[(<]/gm)]
      .map(([, method = '']) => method)
      .filter((method) => method !== 'constructor' && !local.split(' ').includes(method))
      .map((method) => `${name}.${method}`)
      .filter((title) => !(title in calls));
  });
}

/** Makes all calls at once. Returns the code with which each has ended, `resolved`, or `pending` after `limitMs`. */
export async function outcomesOf(calls: Calls, limitMs: number): Promise<[title: string, outcome: string][]> {
  const done = new AbortController();
  const late = sleep(limitMs, 'pending', { signal: done.signal }).catch(() => 'pending');
  const outcomeOf = (call: Calls[string]): Promise<string> =>
    call().then(
      () => 'resolved',
      (error) => (error.code === undefined || error.code === 'INVALID_ARGUMENT' ? String(error) : error.code),
    );
  const outcomes = Object.entries(calls).map(
    async ([title, call]): Promise<[string, string]> => [title, await Promise.race([outcomeOf(call), late])],
  );
  return await Promise.all(outcomes).finally(() => done.abort());
}
