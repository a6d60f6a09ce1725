/** Representative requests for each read. Each has a result of about the same size on every aged store. */
import assert from 'node:assert/strict';
import { REFUNDS } from '../../bench/aged/shop.ts';
import type { ReadOptions } from '../../src/client/index.ts';
import type { OPERATIONS, Operation } from '../../src/operations/index.ts';
import { TAGS, taskGlobs, withDueCopies } from '../../src/tasks/layout.ts';
import { type GrowthStore, message } from './growth-store.ts';

export type Request = (store: GrowthStore, operation: Operation) => Promise<unknown>;
type PerStore<Value> = Value | ((store: GrowthStore) => Value);

const resolved = <Value extends object>(value: PerStore<Value>, store: GrowthStore): Value =>
  typeof value === 'function' ? value(store) : value;

/** Calls the operation with these fields of its request. */
const call =
  (fields: PerStore<object> = {}): Request =>
  (store, operation) =>
    store.call(operation, resolved(fields, store));

const read =
  (events: number, options: PerStore<ReadOptions>): Request =>
  async (store) =>
    assert.equal((await Array.fromAsync(store.client.read(resolved(options, store)))).length, events);

const limit = 10;
const page = (options: PerStore<ReadOptions>): Request =>
  read(limit, (store) => ({ limit, ...resolved(options, store) }));
const RARE = '/orders/*/refunded';
const COMMON = '/orders/*/paid';
const PLAIN = { plain: call() };
const NAMED = { named: call({ name: 'refunds' }) };

export const REQUESTS: Partial<Record<keyof typeof OPERATIONS, Record<string, Request>>> = {
  read: {
    'first page': page({}),
    'last page': page({ backwards: true }),
    'after an id': page(({ middle }) => ({ startAfter: middle.id })),
    'since a time': page(({ middle }) => ({ since: new Date(middle.timestamp) })),
    'back from a time': page(({ middle }) => ({ until: new Date(middle.timestamp), backwards: true })),
    'last of a kind': read(limit, { glob: COMMON, last: limit }),
    'one order': read(3, ({ order }) => ({ glob: `${order}/*` })),
    'one order under any root': read(3, ({ order }) => ({ glob: `${order.replace('orders', '*')}/**` })),
    'one customer': read(6, { tags: ['customer:7'] }),
    'added tag': read(2, { tags: ['currency:EUR'], limit: 2 }),
    'rare type': read(REFUNDS / 2, { types: ['orders.refunded'] }),
    'common type': page({ types: ['orders.paid'] }),
    'rare kind': read(REFUNDS, { glob: RARE }),
    'rare kind backwards': read(REFUNDS, { glob: '/**/refunded', backwards: true }),
    'absent kind': read(0, { glob: '/orders/*/disputed' }),
    'common kind': page({ glob: COMMON }),
    'large subtree': page({ glob: '/orders/**' }),
    latest: page({ latest: true }),
    'latest of a subtree': page({ glob: '/orders/**', latest: true }),
    'latest backwards': page({ glob: '/orders/**', latest: true, backwards: true }),
    'latest after an id': page(({ middle }) => ({ latest: true, startAfter: middle.id })),
    'latest before an id': page(({ middle }) => ({ latest: true, backwards: true, endBefore: middle.id })),
    'latest as of an id': page(({ middle }) => ({ latest: true, backwards: true, endAt: middle.id })),
    'latest of a short range': read(1, ({ middle }) => ({ latest: true, startAt: middle.id, endAt: middle.id })),
    'last of the latest': read(limit, { glob: '/orders/**', latest: true, last: limit }),
    'latest of one order': read(3, ({ order }) => ({ glob: `${order}/*`, latest: true })),
    'latest of one customer': read(6, { tags: ['customer:7'], latest: true }),
    'latest of a rare kind': read(REFUNDS, { glob: RARE, latest: true }),
    'latest of a common kind': page({ glob: COMMON, latest: true }),
    load: ({ client, order }) => client.aggregate(order, 0, (events) => events + 1).read(),
    'load without its snapshot': ({ client, order }) =>
      client.aggregate(order, 0, (events) => events + 1, { snapshot: { name: 'events', version: 1 } }).read(),
  },
  readChannel: { 'rare kind': read(REFUNDS, { channel: 'refunds' }) },
  findReceipt: {
    oldest: call(({ shop }) => ({ idempotencyKey: shop.command(0).idempotencyKey })),
    unused: ({ client }) => client.findReceipt('unused'),
  },
  getEvent: {
    first: call(({ oldest }) => ({ id: oldest.id })),
    middle: call(({ middle }) => ({ id: middle.id })),
    concurrent: ({ client, oldest, middle }) => Promise.all([oldest, middle].map(({ id }) => client.get(id))),
  },
  trace: {
    childless: call(({ oldest }) => ({ id: oldest.id })),
    down: call(({ middle }) => ({ id: middle.id })),
    up: call(({ child }) => ({ id: child.id, up: true })),
  },
  listNamespaces: {
    'first page': call({ limit }),
    'later page': call({ after: '/orders/8', limit }),
    'one order': call(({ order }) => ({ glob: `${order}/*` })),
    'rare kind': call({ glob: RARE }),
    'absent kind': call({ glob: '/**/disputed' }),
    'common kind': call({ glob: COMMON, limit }),
  },
  listScheduled: { page: call({ limit: 1 }), filtered: call({ globs: ['/reminders/*/set'], limit: 1 }) },
  getScheduled: {
    pending: call(({ scheduled }) => ({ id: scheduled.id })),
    cancelled: call(({ cancelled }) => ({ id: cancelled.id })),
  },
  getRecurring: NAMED,
  listRecurring: PLAIN,
  getGroup: { 'caught up': call({ name: 'mail' }), 'never started': call({ name: 'idle' }) },
  listGroups: PLAIN,
  listJobs: { 'caught up': call({ name: 'mail', limit }), 'never started': call({ name: 'idle', limit }) },
  getJob: { oldest: call(({ job }) => ({ name: 'mail', id: job.id })) },
  waitForJobs: { oldest: ({ client, job }) => client.group('mail').waitFor(job.id) },
  awaitJob: { oldest: ({ get, job }) => get(`/v1/streams/default/groups/mail/jobs/${job.id}/result`) },
  listWaitingJobs: { none: ({ get }) => get('/v1/streams/default/groups/mail/waiting') },
  listEventJobs: { oldest: ({ get, job }) => get(`/v1/streams/default/events/${job.id}/jobs`) },
  listParked: { page: call({ group: 'mail', limit: 1 }), none: call({ group: 'idle' }) },
  listImports: PLAIN,
  listImportRanges: NAMED,
  listDefinitions: PLAIN,
  sampleTags: {
    'common kind': call({ queries: [{ glob: '/orders/*/placed', tagName: 'customer', version: 1 }] }),
    'rare kind': call({ queries: [{ glob: RARE, tagName: 'customer', version: 1 }] }),
    'absent kind': call({ queries: [{ glob: '/orders/*/disputed', tagName: 'customer', version: 1 }] }),
    'absent tag': call({ queries: [{ glob: COMMON, tagName: 'coupon', version: 1 }] }),
    'after an id': call(({ middle }) => ({
      queries: [{ glob: COMMON, tagName: 'coupon', version: 1, start: { $case: 'after', value: middle.id } }],
    })),
  },
  getChannel: NAMED,
  listChannels: PLAIN,
  getWebhook: NAMED,
  listWebhooks: PLAIN,
  listWebhookAttempts: NAMED,
  getProjection: { 'caught up': call({ name: 'revenue' }), 'without a match': call({ name: 'refunds' }) },
  listProjections: PLAIN,
  listErasures: PLAIN,
  exportErasures: PLAIN,
  getPurgeProgress: PLAIN,
  getReplicaPurge: { plain: call({ incarnation: '' }) },
  listStreams: PLAIN,
  getStream: PLAIN,
  getStreamLimits: PLAIN,
  getRetentionHold: PLAIN,
  previewRetention: {
    'by count': call({ settings: message('StreamSettings', { maxEvents: 100 }) }),
    'by size': call({ settings: message('StreamSettings', { maxBytes: 100_000 }) }),
    'by age': call({ settings: message('StreamSettings', { maxAgeMs: 1_800_000 }) }),
  },
  findLeader: { plain: (store, operation) => store.call(operation, 'default') },
  getReplicaLag: PLAIN,
  countVoters: PLAIN,
  awaitStream: PLAIN,
  awaitCatalogue: PLAIN,
  readCatalogue: PLAIN,
  getBackupStatus: PLAIN,
  surveyBackup: { heads: call({ detail: 'heads' }), lags: call({ detail: 'lags' }) },
  listMembers: PLAIN,
  getStatus: PLAIN,
  awaitDrain: PLAIN,
  checkDisk: { plain: call({}) },
  checkRemoval: { plain: call({ seat: { actor: 9, instance: '0'.repeat(32) }, group: 0 }) },
  getActivity: PLAIN,
  getDiskUsage: PLAIN,
  getDiagnostics: PLAIN,
  getNodeReport: PLAIN,
  listApiKeys: PLAIN,
  getApiKey: NAMED,
  listUsers: PLAIN,
  getUser: NAMED,
};

const STREAM = '/v1/streams/default';

const RUNS = taskGlobs('onboard');
const globsOf = (globs: readonly string[]): string => globs.map((glob) => `glob=${glob}`).join('&');
const RUN = globsOf(withDueCopies(['/_tasks/onboard/ada']));
const runsOf = (item: object): string =>
  `events?backwards=true&limit=50&anyOf=${encodeURIComponent(JSON.stringify([item]))}`;
const RECORDS = { globs: withDueCopies(RUNS), types: ['start', 'began', 'wait', 'end'] };

/** The searches of the task pages. The store has no runs, so each one must rule out the whole history. */
const TASK_PATHS = [
  runsOf(RECORDS),
  runsOf({ ...RECORDS, tags: [`${TAGS.tenant}acme`] }),
  runsOf({ globs: RUNS, tags: [`${TAGS.ended}onboard/failed`] }),
  runsOf({ globs: RUNS, types: ['cancel'] }),
  `scheduled?limit=50&type=start&type=wait&${globsOf(RUNS)}`,
  `events?backwards=true&limit=1&${globsOf(withDueCopies(RUNS))}`,
  `events?backwards=true&limit=1&type=began&type=wait&type=end&${RUN}`,
  `events?limit=1000&${RUN}`,
];

/** The requests of the console and of monitoring. A route can combine several operations. `OLDEST` is an id. */
export const HTTP_PATHS: readonly string[] = [
  '/metrics',
  '/readyz',
  ...['identity', 'cluster', 'cluster/activity', 'diagnostics', 'backup', 'streams', 'keys', 'users'].map(
    (path) => `/v1/${path}`,
  ),
  STREAM,
  ...[
    'events?limit=51',
    'events?backwards=true&limit=51',
    'events?backwards=true&limit=51&glob=/orders/**',
    `events?backwards=true&limit=51&glob=${RARE}`,
    'events?until=1970-01-02&limit=1',
    'events/OLDEST',
    'events/OLDEST/trace',
    'namespaces?limit=50',
    'namespaces/children?limit=50&countLimit=30',
    'namespaces/children?limit=10&countLimit=30&prefix=/orders/',
    'namespaces/children?limit=10&countLimit=30&prefix=/orders/&after=/orders/8/',
    'groups',
    'groups/mail',
    'groups/mail/jobs',
    'groups/idle/waiting?limit=1',
    'groups/mail/parked?limit=1',
    'projections',
    'projections/revenue',
    'webhooks',
    'webhooks/refunds',
    'webhooks/refunds/deliveries',
    'scheduled?limit=1',
    'recurring',
    'channels',
    'definitions',
    'erasures',
    'erasures/progress',
    ...TASK_PATHS,
  ].map((path) => `${STREAM}/${path}`),
];
