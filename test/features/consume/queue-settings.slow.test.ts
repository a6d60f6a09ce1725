/** Tests which `priorities` and `fairness` are stored, and which are refused. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { defineEvents, type FlotillaClient, type GroupOptions } from '../../../src/client/index.ts';
import { startTestCluster } from '../../support/in-memory.ts';

const EXPORTS = {
  subtree: '/exports',
  priorities: [{ glob: '/exports/*/urgent/**' }],
  fairness: { by: '/exports/{tenant}', maxInFlight: 4, rateLimit: { max: 10, perMs: 1000 } },
} as const;

async function queuesOf(client: FlotillaClient, name: string): Promise<unknown[]> {
  const { priorities, fairness } = await client.group(name).info();
  return [priorities, fairness];
}

test('the settings are stored, compared, passed back and removed', async () => {
  await using cluster = await startTestCluster();
  const { client } = cluster;
  const group = client.group('exports', EXPORTS);
  const stored = [[{ glob: ['/exports/*/urgent/**'] }], EXPORTS.fairness];
  const info = await group.create();
  assert.deepEqual([info.backlogByPriority, info.tenants, info.tenantCount], [[0, 0], [], 0]);
  await client.group('exports').create();
  await client.group('exports', { fairness: { ...EXPORTS.fairness, by: '/exports/{customer}' } }).create();
  await client.group('exports', info).create();
  await group.set(info);
  await group.set({ maxDeliveries: 3 });
  assert.deepEqual(await queuesOf(client, 'exports'), stored);

  const other = { priorities: [{ subtree: '/exports/gold' }], fairness: { by: '/exports/{tenant}' } };
  await assert.rejects(client.group('exports', other).create(), /different settings \(priorities, fairness\)/);
  await assert.rejects(client.group('exports', { fairness: null }).create(), { code: 'ALREADY_EXISTS' });
  await client.group('exports', { ...other, applySettings: true }).create();
  assert.deepEqual(await queuesOf(client, 'exports'), [[{ subtree: ['/exports/gold'] }], other.fairness]);
  for (const priorities of [null, []]) {
    await group.set(other);
    await group.set({ priorities });
    assert.deepEqual(await queuesOf(client, 'exports'), [undefined, other.fairness]);
  }
  const { backlogByPriority, tenants, fairness } = await group.set({ fairness: null });
  assert.deepEqual([backlogByPriority, tenants, fairness], [undefined, undefined, undefined]);

  await client.group('lazy', EXPORTS).enqueue({ namespace: '/exports/acme/1' });
  assert.deepEqual(await queuesOf(client, 'lazy'), stored);
});

const URGENT = { glob: '/exports/*/urgent/**' };
const BY = '/exports/{tenant}';

const REFUSED: readonly (readonly [settings: object, reason: RegExp])[] = [
  [{ priorities: URGENT }, /^priorities: must be an array/],
  [{ priorities: false }, /^priorities: must be an array/],
  [{ priorities: ['/exports/**'] }, /^priorities\[0\]/],
  [{ priorities: [URGENT, undefined] }, /^priorities\[1\]/],
  [{ priorities: [{}] }, /^priorities\[0\]: is empty/],
  [{ priorities: [{ glob: undefined }] }, /^priorities\[0\]\.glob: has no value/],
  [{ priorities: [{ tags: [] }], order: 'none' }, /^priorities\[0\]\.tags: must not be empty/],
  [{ priorities: [{ globe: '/exports/**' }] }, /did you mean "glob"/],
  [{ priorities: [{ glob: '/exports/{tenant}/urgent/**' }] }, /^priorities\[0\]\.glob: \{tenant\}/],
  [{ priorities: [{ glob: '/exports/a**' }] }, /^priorities\[0\]\.glob: /],
  [{ priorities: [{ ...URGENT, skipDotted: true }] }, /^priorities\[0\]\.skipDotted/],
  [{ priorities: [...'abcdefghi'].map((id) => ({ subtree: `/exports/${id}` })) }, /9 filters exceed the limit of 8/],
  [{ priorities: [{ glob: '/export/*/urgent/**' }] }, /^priorities\[0\]: matches no event of the filter;/],
  [{ priorities: [{ glob: 'urgent' }] }, /^priorities\[0\]: matches no event/],
  [{ priorities: [URGENT, { glob: '/exports/a/urgent/*' }] }, /^priorities\[1\]: .*an earlier priority takes/],
  [{ priorities: [{ tags: ['a'] }, { tags: ['a'] }], order: 'none' }, /^priorities\[1\]: matches no event/],
  [{ subtree: '/exports', types: ['a'], priorities: [{ types: ['b'] }], order: 'none' }, /matches no event/],
  [{ fairness: {} }, /^fairness: needs one key in by/],
  [{ fairness: BY }, /^fairness: needs one key in by/],
  [{ fairness: { by: [BY] } }, /^fairness: needs one key in by/],
  [{ fairness: { by: '' } }, /^fairness\.by: must be 1 to/],
  [{ fairness: { by: {} } }, /^fairness\.by: specify/],
  [{ fairness: { by: { tag: undefined } } }, /^fairness\.by: specify/],
  [{ fairness: { by: 'tenant' } }, /^fairness\.by: "tenant" has no parameter/],
  [{ fairness: { by: '/exports/*' } }, /^fairness\.by: .* is not a template/],
  [{ fairness: { by: '/exports/:tenant' } }, /^fairness\.by: .* is taken literally/],
  [{ fairness: { by: { tag: 'tenant:*' } }, order: 'none' }, /^fairness\.by: .* is taken literally/],
  [{ fairness: { by: '/export/{tenant}' } }, /^fairness\.by: .* matches no namespace of the filter/],
  [{ fairness: { by: BY, maxInFlight: 0 } }, /omit it for no limit/],
  [{ fairness: { by: BY, concurrency: 2 } }, /did you mean "maxInFlight"/],
  ...[0, -1, 1.5, 65_537, Number.NaN].map(
    (maxInFlight) => [{ fairness: { by: BY, maxInFlight } }, /^fairness\.maxInFlight: /] as const,
  ),
  ...[{}, { max: 1 }, { max: 0, perMs: 0 }, 5].map(
    (rateLimit) => [{ fairness: { by: BY, rateLimit } }, /^fairness\.rateLimit/] as const,
  ),
  [{ priorities: [URGENT], order: 'all' }, /^priorities: would break the order "all"/],
  [{ fairness: { by: BY }, order: 'all' }, /^fairness: would break the order "all"/],
  ...[{ tags: ['paid'] }, { types: ['a'] }, { where: 'data.a = 1' }, { anyOf: [URGENT, { tags: ['a'] }] }].map(
    (filter) => [{ priorities: [filter] }, /^priorities: would break the order of a namespace/] as const,
  ),
  [{ fairness: { by: { tag: 'tenant:' } } }, /^fairness: would break the order of a namespace/],
  [{ priorities: [URGENT], orderBy: BY }, /key '\/exports\/\{tenant\}'.* \/exports\/\* and \/exports\/\*\/urgent\/\* /],
  [{ priorities: [{ glob: '/exports/gold/**' }], orderBy: BY }, /in \/exports\/gold and \/exports\/gold\/\* can/],
  [{ fairness: { by: `${BY}/{user}` }, orderBy: BY }, /^fairness: would break the order of the key/],
  [{ fairness: { by: BY }, orderBy: { tag: 'order:' } }, /key \{ tag: 'order:' \}/],
  [{ fairness: { by: { tag: 'tenant:' } }, orderBy: { tag: 'order:' } }, /^fairness: would break/],
  [{ fairness: { by: { tag: 'tenant:' } }, orderBy: [{ tag: 'tenant:' }, BY] }, /^fairness: would break/],
];

test('a refusal names the reason and changes nothing', async () => {
  await using cluster = await startTestCluster();
  const { client } = cluster;
  const before = await client.group('old', { subtree: '/exports' }).create();
  for (const [settings, message] of REFUSED) {
    const options = { subtree: '/exports', ...settings } as GroupOptions;
    const refusal = { code: 'INVALID_ARGUMENT', message };
    const text = JSON.stringify(settings);
    await assert.rejects(client.group('new', options).create(), refusal, text);
    await assert.rejects(client.group('old').set(options), refusal, text);
    const webhook = { url: 'https://shop.example/hook', ...(!options.orderBy && { order: 'namespace' }), ...options };
    await assert.rejects(client.webhook('new').create(webhook as never), refusal, text);
  }
  assert.deepEqual(await client.groups(), [before]);
});

test('settings under which each key has one queue are accepted', async () => {
  await using cluster = await startTestCluster();
  const accepted: GroupOptions[] = [
    { order: 'none', priorities: [{ tags: ['paid'] }, { where: 'data.a = 1' }], fairness: { by: { tag: 'tenant:' } } },
    {
      priorities: [{ glob: '/exports/gold-*/**', exclude: '/**/bulk' }, { anyOf: [URGENT, { subtree: '/exports/a' }] }],
    },
    { orderBy: BY, priorities: [{ subtree: '/exports/gold' }], fairness: { by: BY } },
    { orderBy: `${BY}/{class}/{id}`, priorities: [URGENT], fairness: { by: BY } },
    { orderBy: { tag: 'tenant:' }, fairness: { by: { tag: 'tenant:' } } },
    { orderBy: { tag: 'order:', namespace: '/exports/orders' }, priorities: [{ subtree: '/exports/orders' }] },
  ];
  for (const [at, options] of accepted.entries())
    await cluster.client.group(`g${at}`, { subtree: '/exports', ...options }).create();
  assert.equal((await cluster.client.groups()).length, accepted.length);
});

test('a change of the order or the filter is checked against the stored settings, also concurrently', async () => {
  await using cluster = await startTestCluster();
  const { client } = cluster;
  const group = client.group('exports', EXPORTS);
  await group.create();
  for (const changes of [{ order: 'all' }, { orderBy: BY }, { orderBy: { tag: 'order:' } }] as const)
    await assert.rejects(group.set(changes), /would break the order/);
  await group.set({ orderBy: BY, priorities: null });
  await group.set({ glob: '/exports/*/**', priorities: [{ glob: '/exports/gold/**' }] });
  await assert.rejects(group.set({ subtree: '/exports' }), /would break the order/);
  // A priority that has become useless does not prevent this.
  await group.set({ subtree: '/exports/acme' });

  await group.set({ subtree: '/exports', order: 'none', priorities: null, fairness: null });
  const outcomes = await Promise.allSettled([
    group.set({ fairness: { by: { tag: 'tenant:' } } }),
    cluster.connect().group('exports').set({ order: 'namespace' }),
  ]);
  assert.deepEqual(outcomes.map(({ status }) => status).sort(), ['fulfilled', 'rejected']);
  const { order, fairness } = await group.info();
  assert.equal(order === 'none', fairness !== undefined);
});

test('a webhook has both settings if its order qualifies', async () => {
  await using cluster = await startTestCluster();
  const webhook = cluster.client.webhook('exports');
  const options = { url: 'https://shop.example/hook', ...EXPORTS };
  await assert.rejects(webhook.create(options), /would break the order "all".*use the order "namespace" or "none"/);
  const { secret: _, ...info } = await webhook.create({ ...options, order: 'namespace' });
  assert.deepEqual([info.priorities?.length, info.fairness], [1, EXPORTS.fairness]);
  assert.deepEqual(await webhook.set(info), info);
  await assert.rejects(webhook.set({ order: 'all' }), /would break the order "all"/);
  const { priorities, fairness } = await webhook.set({ order: 'all', priorities: null, fairness: null });
  assert.deepEqual([priorities, fairness], [undefined, undefined]);
});

test('a typed client selects priorities by its templates and tags, and its derived order is checked', async () => {
  await using cluster = await startTestCluster();
  const { client } = cluster;
  const mails = { '/mails/urgent/{id}/queued': {}, '/mails/bulk/{id}/queued': {} } as const;
  const first = client.typed(defineEvents(mails));
  const urgent = { priorities: [{ glob: '/mails/urgent/{id}/queued' }] } as const;
  assert.deepEqual((await first.group('mail', urgent).create()).priorities, [{ glob: ['/mails/urgent/*/queued'] }]);

  // The next release adds an event to the urgent mails' entity, which would overtake or be overtaken.
  const second = client.typed(defineEvents({ ...mails, '/mails/urgent/{id}/recalled': {} }));
  const before = await client.group('mail').info();
  await assert.rejects(second.group('mail', urgent).create(), /key '\/mails\/urgent\/\{id\}'.*event definitions/);
  assert.deepEqual(await client.group('mail').info(), before);
  await second.group('mail', { priorities: [{ subtree: '/mails/urgent' }], applySettings: true }).create();

  const third = client.typed(defineEvents({ ...mails, '/alerts/{id}/raised': {} }));
  const priorities = [{ glob: '/alerts/{id}/raised' }, { subtree: '/mails/urgent' }] as const;
  assert.equal((await third.group('mail', { priorities, applySettings: true }).create()).priorities?.length, 2);

  const exports = client.typed(
    defineEvents({
      '/exports/{tenant}/urgent/{id}': {},
      '/exports/{tenant}/bulk/{id}': { tags: ({ params }) => ({ tenant: params.tenant }) },
    }),
  );
  await assert.rejects(exports.group('exports', EXPORTS).create(), /would break the order of the key/);
  const group = exports.group('exports', { ...EXPORTS, order: 'namespace' });
  await group.create();
  await assert.rejects(group.set({ order: 'entity' }), /would break the order of the key/);
  const tagged = await exports.group('tagged', { order: 'none', priorities: [{ tags: { tenant: 'a' } }] }).create();
  assert.deepEqual(tagged.priorities, [{ tags: ['tenant:a'] }]);
  await assert.rejects(async () => await group.set({ priorities: [{ tags: { tenant: undefined as never } }] }), {
    message: /^priorities\[0\]\.tags\.tenant: has no value/,
  });
});

test('a migration refuses a new type under which jobs would lose their priority', async () => {
  await using cluster = await startTestCluster();
  const { client } = cluster;
  const release = (type: string) => client.typed(defineEvents({ '/mails/{id}': { type } }));
  await release('alert').migrate();
  await client.group('mail', { order: 'none', priorities: [{ types: ['alert'] }] }).create();
  await assert.rejects(release('alarm').migrate(), {
    code: 'MIGRATION_REFUSED',
    message: /TYPE_IN_USE.*a priority of the consumer group "mail"/,
  });
  await client.group('mail').set({ priorities: [{ types: ['alert', 'alarm'] }] });
  assert.deepEqual((await release('alarm').migrate()).problems, []);
});
