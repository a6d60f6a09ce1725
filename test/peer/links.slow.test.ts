import assert from 'node:assert/strict';
import { test } from 'node:test';
import { crc32 } from 'node:zlib';
import { AssertionFailure, FlotillaError, LIMITS, logIndex, type Member, term } from '../../src/base/index.ts';
import type { Logger } from '../../src/raft-group/index.ts';
import {
  CLUSTER,
  GROUP,
  heartbeat,
  linked,
  makeAppend,
  makeMembers,
  newInstance,
  pair,
  silentLogger,
  startNode,
  type TestNode,
  type TestNodeOptions,
  until,
} from './peer-fixture.ts';

const isOpen = (node: TestNode, peer: Member): boolean => node.links.states().get(peer.actor) === 'open';

test("messages arrive in order, and replies use the peer's own link", async (context) => {
  const { a, b, one, two } = await pair(context);
  for (let round = 1; round <= 500; round++) assert.ok(a.links.send(two.actor, GROUP, heartbeat(round), []));
  // Ignore the fixture's probe append, which uses the bulk connection and may arrive at any time.
  const rounds = (): number[] =>
    b.received.flatMap(({ message }) => (message.type === 'heartbeat' ? [message.round] : []));
  await until(() => rounds().length >= 500, 'everything has arrived');
  assert.deepEqual(
    rounds(),
    Array.from({ length: 500 }, (_, index) => index + 1),
  );
  assert.ok(
    b.links.send(one.actor, GROUP, { type: 'heartbeat-result', term: term(1), round: 500, quiesced: false }, []),
  );
  await until(() => a.received.some(({ message }) => message.type === 'heartbeat-result'), 'the reply has arrived');
});

test('an append arrives with its records intact', async (context) => {
  const { a, b, two } = await pair(context);
  const { message, records } = makeAppend(50, 1000);
  assert.ok(a.links.send(two.actor, GROUP, message, records));
  // Skip the fixture's probe appends, which have no records.
  const find = () => b.received.find(({ records: carried }) => carried.length > 0);
  await until(() => find() !== undefined, 'the append has arrived');
  const arrived = find();
  assert.deepEqual(arrived?.message, message);
  assert.deepEqual(
    arrived?.records.map(({ checksum }) => checksum),
    records.map(({ checksum }) => checksum),
  );
});

test('a snapshot chunk of the maximum size arrives intact', async (context) => {
  const { a, b, two } = await pair(context);
  const data = Buffer.alloc(LIMITS.snapshotChunkBytes, 7);
  const place = {
    term: term(2),
    index: logIndex(9),
    indexTerm: term(1),
    offset: 0,
    totalBytes: data.byteLength,
    digest: 'a'.repeat(64),
  };
  assert.ok(a.links.send(two.actor, GROUP, { type: 'snapshot', ...place, data }, []));
  const find = () => b.received.find(({ message }) => message.type === 'snapshot')?.message;
  await until(() => find() !== undefined, 'the chunk has arrived');
  assert.deepEqual(find(), { type: 'snapshot', ...place, data });
});

test('a corrupt record closes the stream undelivered, and the link recovers', async (context) => {
  const { a, b, two } = await pair(context);
  const { message, records } = makeAppend(2);
  const [first, second] = records;
  assert.ok(first !== undefined && second !== undefined);
  const damaged = Buffer.from(second.bytes);
  damaged[60] = (damaged[60] ?? 0) ^ 1;
  a.links.send(two.actor, GROUP, message, [first, { ...second, bytes: damaged }]);
  await until(() => !a.links.send(two.actor, GROUP, makeAppend(0).message, []), 'the bulk link was closed');
  await linked(a, two);
  assert.ok(b.received.every(({ records: arrived }) => arrived.length === 0));
  assert.deepEqual(b.internalErrors, []);
});

test('a killed peer is reported as refused, and is reconnected after a restart', async (context) => {
  const { a, b, members, two } = await pair(context);
  const killedAtMs = performance.now();
  await b.kill();
  await until(() => a.links.states().get(two.actor) === 'refused', 'the rejection is noticed');
  const noticed = a.linkStates.find(({ state, atMs }) => state === 'refused' && atMs > killedAtMs);
  assert.ok(noticed !== undefined, 'the listener is notified');
  assert.equal(a.links.send(two.actor, GROUP, heartbeat(1), []), false);
  const again = await startNode(context, { members, self: two, bootCounter: 2 });
  await linked(a, two);
  assert.ok(a.links.send(two.actor, GROUP, heartbeat(7), []));
  await until(
    () => again.received.some(({ message }) => message.type === 'heartbeat' && message.round === 7),
    'the restarted node receives it',
  );
});

test('each link state change is reported once', async (context) => {
  const { a, b, two } = await pair(context);
  await b.kill();
  await until(() => a.links.states().get(two.actor) === 'refused', 'the rejection is noticed');
  // Let a few more connection attempts fail.
  await new Promise((resolve) => setTimeout(resolve, 300));
  const told = a.linkStates.map(({ state }) => state);
  for (let n = 1; n < told.length; n++) assert.notEqual(told[n], told[n - 1], told.join(' '));
  assert.equal(told.at(-1), 'refused');
});

/** Returns a logger that collects the FlotillaErrors logged at error level. */
function errorLogger(): { readonly logger: Logger; readonly errors: FlotillaError[] } {
  const errors: FlotillaError[] = [];
  const logger: Logger = {
    ...silentLogger,
    error: (fields: { error?: unknown }) => void (fields.error instanceof FlotillaError && errors.push(fields.error)),
  };
  return { logger, errors };
}

interface Stranger {
  readonly one: Member;
  readonly two: Member;
  readonly three: Member;
}

/** Configurations of a second node that must be rejected. The first node is `one`, in a cluster with `two`. */
const strangers: readonly [
  name: string,
  options: (members: Stranger) => Omit<TestNodeOptions, 'logger'>,
  words: RegExp,
][] = [
  [
    'a node of another cluster',
    ({ one, two }) => ({ members: [one, two], self: two, clusterId: 'd'.repeat(32) }),
    /belongs to cluster d+, this node to c+/,
  ],
  [
    'a former member',
    ({ one, three }) => ({ members: [one, three], self: three }),
    /actor 3 was removed from cluster c+/,
  ],
  [
    'a member with another data directory',
    ({ one, two }) => {
      const replaced = { ...two, instance: newInstance() };
      return { members: [one, replaced], self: replaced };
    },
    /actor 2 has the data directory/,
  ],
  [
    'a caller that expects another actor',
    ({ one, two, three }) => ({ members: [{ ...three, address: one.address }, two], self: two }),
    /actor 2 expected actor 3 at this address, but this is actor 1/,
  ],
  [
    'a caller that expects another instance',
    ({ one, two }) => ({ members: [{ ...one, instance: 'f'.repeat(32) }, two], self: two }),
    /actor 2 expected actor 1 at this address, but this is actor 1 on another data directory/,
  ],
];

for (const [name, options, words] of strangers) {
  test(`rejects ${name}, logs it once and changes no state`, async (context) => {
    const [one, two, three] = await makeMembers(3);
    assert.ok(one !== undefined && two !== undefined && three !== undefined);
    const { logger, errors } = errorLogger();
    const calls: string[] = [];
    const a = await startNode(context, {
      members: [one, two],
      former: [three.instance],
      self: one,
      logger,
      onCall: () => void calls.push('deliver'),
    });
    const stranger = await startNode(context, options({ one, two, three }));
    await until(() => errors.some(({ message }) => words.test(message)), 'the rejection is logged');
    const seen = calls.length;
    await until(() => calls.length >= seen + 2, 'the foreign node retries');
    assert.equal(errors.filter(({ message }) => words.test(message)).length, 1);
    assert.ok(errors.every(({ code }) => code === (name === 'a former member' ? 'REMOVED' : 'FOREIGN_NODE')));
    assert.deepEqual(a.received, []);
    assert.ok(!stranger.linkStates.some(({ state }) => state === 'open'));
  });
}

test('a node without a majority never tells a caller that it was removed', async (context) => {
  const [one, two, three] = await makeMembers(3);
  assert.ok(one !== undefined && two !== undefined && three !== undefined);
  const { logger, errors } = errorLogger();
  let asked = 0;
  const confirmed = async (): Promise<never> => {
    asked++;
    throw new FlotillaError('NO_LEADER', 'no majority answers');
  };
  await startNode(context, { members: [one, two], former: [three.instance], self: one, logger, confirmed });
  const removed = await startNode(context, { members: [one, three], self: three });
  await until(() => asked >= 3, 'it has retried several times');
  assert.deepEqual(errors, []);
  assert.ok(!removed.linkStates.some(({ state }) => state === 'open'));
});

test('rejects a peer address that points back to the caller', async (context) => {
  const [one, two] = await makeMembers(2);
  assert.ok(one !== undefined && two !== undefined);
  const { logger, errors } = errorLogger();
  const a = await startNode(context, { members: [one, { ...two, address: one.address }], self: one, logger });
  await until(
    () => errors.some(({ message }) => /actor 1 expected actor 2 at this address, but this is actor 1/.test(message)),
    'it is rejected',
  );
  assert.ok(!a.linkStates.some(({ state }) => state === 'open'));
});

test('an assertion failure in a message handler is reported on the receiver', async (context) => {
  const { a, b, two } = await pair(context, {
    onMessage: (_from, _group, message) => {
      if (message.type === 'heartbeat') throw new AssertionFailure('an invariant is broken');
    },
  });
  a.links.send(two.actor, GROUP, heartbeat(1), []);
  await until(() => b.internalErrors.some((error) => error instanceof AssertionFailure), 'the error is reported');
});

test('a full bulk queue rejects appends but does not delay heartbeats', async (context) => {
  const { a, b, two } = await pair(context);
  const { message, records } = makeAppend(1, 1024 * 1024);
  let accepted = 0;
  // Send synchronously, so that the connection cannot drain the queue.
  while (accepted < 1000 && a.links.send(two.actor, GROUP, message, records)) accepted++;
  assert.ok(
    accepted > 0 && accepted <= LIMITS.peerBulkBytes / (1024 * 1024),
    `${accepted} appends of 1 MiB were queued`,
  );
  assert.ok(a.links.send(two.actor, GROUP, heartbeat(3), []));
  await until(
    () => b.received.filter(({ message: { type } }) => type === 'append').length >= accepted,
    'the queued appends arrive',
    20_000,
  );
  const position = b.received.findIndex(({ message: { type } }) => type === 'heartbeat');
  assert.ok(position >= 0 && position < accepted, 'the heartbeat did not wait for the appends');
  await until(() => a.links.send(two.actor, GROUP, message, records), 'there is capacity again');
});

test('removing a member closes its links', async (context) => {
  const { a, b, one, two } = await pair(context);
  b.links.setMembers([two]);
  await until(() => !isOpen(a, two), 'its link was ended');
  assert.equal(b.links.states().size, 0);
  assert.equal(b.links.send(one.actor, GROUP, heartbeat(1), []), false);
});

test('sending fails after the links are closed', async (context) => {
  const { a, two } = await pair(context);
  await a.links.close();
  assert.equal(a.links.send(two.actor, GROUP, heartbeat(1), []), false);
  assert.equal(CLUSTER.length, 32);
});

for (const [which, ours, theirs, advice] of [
  [
    'the active version',
    { lowest: 11, highest: 11 },
    10,
    /protocol 1-10, and version 11 is active in this cluster: upgrade actor 2/,
  ],
  ['the baseline', { lowest: 9, highest: 10 }, 9, /on actor 2.*upgrade every node to 0\.9\.0 first, or stop all nodes/],
])
  test(`rejects a peer below ${which}, and both log the way forward`, async (context) => {
    const members = await makeMembers(2);
    const [one, two] = members;
    const [upToDate, outdated] = [errorLogger(), errorLogger()];
    const current = await startNode(context, { members, self: one, versions: ours, logger: upToDate.logger });
    await startNode(context, { members, self: two, versions: { lowest: 1, highest: theirs }, logger: outdated.logger });
    for (const { errors } of [upToDate, outdated])
      await until(
        () => errors.some(({ code, message }) => code === 'UPGRADE_NEEDED' && advice.test(message)),
        'the rejection is logged',
      );
    assert.deepEqual(current.links.callers(), []);
  });

test('a record of an unknown kind stops the node with UPGRADE_NEEDED', async (context) => {
  const { a, b, two } = await pair(context);
  const { message, records } = makeAppend(1);
  const [record] = records;
  assert.ok(record !== undefined);
  const bytes = Buffer.from(record.bytes);
  bytes[1] = 77;
  bytes.writeUInt32LE(crc32(bytes.subarray(52), crc32(bytes.subarray(0, 48))), 48);
  a.links.send(two.actor, GROUP, message, [{ ...record, bytes }]);
  await until(() => b.fatal.length > 0, 'the node stops');
  assert.deepEqual(
    [
      b.fatal[0]?.code,
      /kind 77.*written by a newer version of Flotilla; upgrade this node/.test(b.fatal[0]?.message ?? ''),
    ],
    ['UPGRADE_NEEDED', true],
  );
  assert.ok(b.received.every(({ records: arrived }) => arrived.length === 0));
});

test('each lasting outage of a peer is logged as one warning', async (context) => {
  const warnings: string[] = [];
  let failures = 0;
  const logger: Logger = {
    ...silentLogger,
    warn: (_, message) => void warnings.push(message),
    debug: (fields) => {
      if (fields.link === 'control' && 'failure' in fields) failures++;
    },
  };
  const twoMoreFailures = (before = failures) => until(() => failures >= before + 2, 'two more dials have failed');
  const now = performance.now.bind(performance);
  let skippedMs = 0;
  context.mock.method(performance, 'now', () => now() + skippedMs);
  const members = await makeMembers(2);
  const [one, two] = members;
  const node = await startNode(context, { members, self: one, logger });
  for (const outage of [1, 2]) {
    await twoMoreFailures();
    assert.equal(warnings.length, outage - 1);
    skippedMs += 10_000;
    await twoMoreFailures();
    assert.equal(warnings.length, outage);
    const peer = await startNode(context, { members, self: two });
    await linked(node, two);
    await peer.kill();
  }
  assert.match(warnings[0], new RegExp(`^actor 2 at ${two.address} has been unreachable for 10 s`));
});
