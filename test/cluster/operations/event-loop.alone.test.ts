import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS } from '../../../src/base/index.ts';
import { proto } from '../../../src/codecs/index.ts';
import { RpcClient } from '../../../src/grpc-transport/index.ts';
import { readRequest } from '../../support/fakes/read-request.ts';
import { type Cluster, TURN_MAX_MS, withReadyCluster } from '../../support/processes/cluster.ts';
import { append, type ClusterNode, newEvent, readThrough } from '../../support/processes/cluster-node.ts';
import { scaled } from '../../support/scale.ts';
import { until } from '../../support/until.ts';

const SMALL_EVENTS = 40_000;
const BATCH_EVENTS = 4000;
/** The worst-case glob for namespaces that consist of a thousand `a`s. */
const HOSTILE_GLOB = `/*${'a'.repeat(500)}b`;
const READERS = scaled(6, 12);
const CALL_TIMEOUT_MS = 120_000;

/**
 * Appends many small children of the first event, a batch with one namespace per event, and a batch with large
 * metadata.
 */
async function fill(node: ClusterNode): Promise<void> {
  const client = node.connect();
  const parentId = `1.${node.actor}`;
  try {
    for (let sent = 0; sent < SMALL_EVENTS; sent += BATCH_EVENTS) {
      await append(
        client,
        Array.from({ length: BATCH_EVENTS }, (_, at) =>
          newEvent({ namespace: `/small/${at % 10}`, data: Buffer.from('hello world'), parentId }),
        ),
      );
    }
    const letters = (at: number): string =>
      String(at)
        .padStart(6, '0')
        .replace(/\d/g, (digit) => 'cdefghijkl'[Number(digit)] ?? '');
    await append(
      client,
      Array.from({ length: 3500 }, (_, at) => newEvent({ namespace: `/${'a'.repeat(990)}${letters(at)}` })),
    );
    const metadata = new Map(Array.from({ length: 300 }, (_, at) => [`key${at}`, 'a value']));
    await append(
      client,
      Array.from({ length: 500 }, () => newEvent({ namespace: '/described', metadata })),
    );
  } finally {
    client.close();
  }
}

async function read(node: ClusterNode, request: Partial<proto.ReadRequest>): Promise<void> {
  const client = node.connect();
  try {
    for await (const message of client.serverStream('read', readRequest(request), { timeoutMs: CALL_TIMEOUT_MS })) {
      if (message.content?.$case === 'caughtUp') return;
    }
  } finally {
    client.close();
  }
}

/** Appends on the condition that no event matches the hostile glob. */
async function appendUnless(node: ClusterNode): Promise<void> {
  const client = node.connect();
  const conditions = [
    {
      globs: [HOSTILE_GLOB],
      exclude: [],
      types: [],
      tags: [],
      anyOf: [],
      subtrees: [],
      within: [],
      after: '',
      erasureGeneration: 0,
      retainedFrom: 0,
      derivedTags: [],
    },
  ];
  try {
    const request = {
      stream: '',
      events: [newEvent({ namespace: '/one' })],
      packed: undefined,
      producer: undefined,
      idempotencyKey: '',
      contentDigest: undefined,
      job: undefined,
    };
    await client.unary('append', { ...request, conditions }, { timeoutMs: CALL_TIMEOUT_MS });
  } finally {
    client.close();
  }
}

async function list(node: ClusterNode, glob: string): Promise<void> {
  const client = new RpcClient(proto.NamespaceServiceDefinition, node.address);
  try {
    let rows = 0;
    const listing = client.serverStream(
      'listNamespaces',
      { stream: '', glob, after: '', limit: 0 },
      { timeoutMs: CALL_TIMEOUT_MS },
    );
    for await (const { namespaces } of listing) rows += namespaces.length;
    assert.ok(rows >= (glob === '' ? 3511 : 0), `${rows} namespaces`);
  } finally {
    client.close();
  }
}

async function trace(node: ClusterNode): Promise<void> {
  const client = new RpcClient(proto.TraceServiceDefinition, node.address);
  const request = { stream: '', id: `1.${node.actor}`, up: false, depth: 0, limit: 0, incarnation: '' };
  try {
    let traced = 0;
    for await (const { events } of client.serverStream('trace', request, { timeoutMs: CALL_TIMEOUT_MS }))
      traced += events.length;
    assert.equal(traced, LIMITS.tracedEvents);
  } finally {
    client.close();
  }
}

async function backUp(node: ClusterNode): Promise<void> {
  const client = new RpcClient(proto.BackupServiceDefinition, node.address);
  try {
    let records = 0;
    for await (const { content } of client.serverStream(
      'readLog',
      { stream: '', after: undefined, incarnation: '' },
      { timeoutMs: CALL_TIMEOUT_MS },
    ))
      if (content?.$case === 'records') records += content.value.records.length;
    assert.ok(records > 12);
  } finally {
    client.close();
  }
}

async function unaryCalls(node: ClusterNode): Promise<void> {
  const client = node.connect();
  const streams = new RpcClient(proto.StreamServiceDefinition, node.address);
  try {
    for (const counter of [1, SMALL_EVENTS + 7, SMALL_EVENTS + 3500 + 7])
      await client.unary(
        'get',
        { stream: '', id: `${counter}.${node.actor}`, incarnation: '' },
        { timeoutMs: CALL_TIMEOUT_MS },
      );
    await streams.unary('getStream', { stream: '' }, { timeoutMs: CALL_TIMEOUT_MS });
    await node.clusterStatus();
    await node.http('/metrics');
  } finally {
    client.close();
    streams.close();
  }
}

const times = (count: number, action: () => Promise<void>): Promise<unknown> =>
  Promise.all(Array.from({ length: count }, action));

/** Every kind of read call, issued by many callers at once. */
const CALLS: readonly (readonly [name: string, (node: ClusterNode) => Promise<unknown>])[] = [
  ['plain events', (node) => times(READERS, () => read(node, {}))],
  ['plain events backwards', (node) => times(READERS, () => read(node, { backwards: true }))],
  ['packed batches', (node) => times(READERS, () => read(node, { packed: true }))],
  [
    'the last events of a glob without matches',
    (node) => times(READERS, () => read(node, { glob: '/none*/x', last: 5 })),
  ],
  ['a hostile glob', (node) => times(3, () => read(node, { glob: HOSTILE_GLOB }))],
  ['a hostile glob backwards', (node) => times(2, () => read(node, { glob: HOSTILE_GLOB, backwards: true }))],
  ['appends with a hostile condition', (node) => times(3, () => appendUnless(node))],
  ['tails', (node) => times(READERS, () => read(node, { glob: '/small/1', tail: true, sinceMs: 1 }))],
  ['lists of namespaces', (node) => times(READERS, () => list(node, ''))],
  ['a list by a hostile glob', (node) => list(node, HOSTILE_GLOB)],
  ['traces', (node) => times(READERS, () => trace(node))],
  ['backups', (node) => times(3, () => backUp(node))],
  ['unary calls', (node) => times(READERS, () => unaryCalls(node))],
];

async function leadership(cluster: Cluster): Promise<{ actor: number; term: number | undefined }> {
  const leader = await cluster.leader();
  return { actor: leader.actor, term: (await leader.status())?.term };
}

test(
  "no call blocks a node's event loop, and many concurrent readers cause no leader change",
  withReadyCluster({}, async (cluster, context) => {
    const before = await leadership(cluster);
    const node = cluster.node(before.actor);
    await fill(node);
    context.diagnostic(`writing: ${node.takeLongestTurnMs()} ms at most`);
    for (const [name, call] of CALLS) {
      await call(node);
      const turnMs = node.takeLongestTurnMs();
      context.diagnostic(`${name}: ${turnMs} ms at most`);
      assert.ok(turnMs < TURN_MAX_MS, `${name}: a turn of the event loop took ${turnMs} ms`);
    }
    assert.deepEqual(await leadership(cluster), before);
    const client = node.connect();
    try {
      assert.equal((await readThrough(client, { glob: '/described' })).length, 500);
    } finally {
      client.close();
    }
    await until('all reads have ended', async () =>
      /^flotilla_read_streams 0$/m.test((await node.http('/metrics'))?.text ?? ''),
    );
  }),
);

test(
  'a batch with one namespace per event blocks no event loop during forwarding, indexing or conditions',
  withReadyCluster({ args: ['--segment-bytes', '1MiB'] }, async (cluster, context) => {
    const leader = await cluster.leader();
    const follower = cluster.nodes.find((node) => node !== leader) ?? leader;
    const client = cluster.client({ hosts: follower.address, followLeader: false, timeoutMs: CALL_TIMEOUT_MS });
    await client.append([{ namespace: '/first' }], { expectNone: '/first' });
    for (const round of [1, 2]) {
      const nameAt = (at: number): string => `/round/${round}/${at}/of/many`;
      const events = Array.from({ length: LIMITS.eventsPerBatch }, (_, at) => ({ namespace: nameAt(at) }));
      const appended = client.append(events);
      // This event must be ordered after the large batch, even though that takes longer to validate.
      const behind = await client.produce({ namespace: '/behind' });
      assert.equal(behind.eventId.counter, (await appended).eventId.counter + events.length);
      const claim = client.append([{ namespace: nameAt(7) }], { expectNone: nameAt(7) });
      await assert.rejects(claim, { code: 'CONDITION_FAILED' });
    }
    const turnsMs = cluster.nodes.map((node) => node.takeLongestTurnMs());
    context.diagnostic(`the longest turns took ${turnsMs.join(', ')} ms`);
    assert.ok(Math.max(...turnsMs) < TURN_MAX_MS, `turns of the event loop took ${turnsMs.join(', ')} ms`);
  }),
);
