import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { crc32 } from 'node:zlib';
import {
  AssertionFailure,
  actorId,
  counter,
  FlotillaError,
  invalidArgument,
  logIndex,
  term,
} from '../../src/base/index.ts';
import { type ClockMessage, checkPackedBody, type PackedBody, packBody } from '../../src/codecs/index.ts';
import { NO_PRODUCER, type ProducerStamp } from '../../src/event/index.ts';
import { GROUP, heartbeat, makeMembers, pair, startNode, until } from './peer-fixture.ts';

const bodyOf = (text: string): PackedBody => ({ body: Buffer.from(text), count: 1, checksum: crc32(text) });

test('forwards a batch to the leader and returns its position', async (context) => {
  const { a, two } = await pair(context, {
    onForward: async (from, _group, { body, stamp: { producer, epoch, sequence } = NO_PRODUCER }) => ({
      firstCounter: counter(body.body.byteLength),
      actor: actorId(from + producer),
      index: logIndex(1 + epoch),
      term: term(body.count + sequence),
    }),
  });
  const stamp = { producer: 40, epoch: 50, sequence: 60 };
  assert.deepEqual(await a.links.forward(two.actor, GROUP, { body: bodyOf('seven b'), stamp }), {
    firstCounter: 7,
    actor: 41,
    index: 51,
    term: 61,
  });
  assert.deepEqual(await a.links.forward(two.actor, GROUP, { body: bodyOf('x') }), {
    firstCounter: 1,
    actor: 1,
    index: 1,
    term: 1,
  });
  const many = await Promise.all(
    Array.from({ length: 200 }, (_, n) => a.links.forward(two.actor, GROUP, { body: bodyOf('x'.repeat(n + 1)) })),
  );
  assert.deepEqual(
    many.map(({ firstCounter }) => firstCounter),
    Array.from({ length: 200 }, (_, n) => n + 1),
  );
});

test('a forwarded batch carries the complete producer stamp', async (context) => {
  const stamps: ProducerStamp[] = [];
  const { a, two } = await pair(context, {
    onForward: async (_from, _group, { stamp = NO_PRODUCER }) => {
      stamps.push(stamp);
      return { firstCounter: counter(1), actor: actorId(1), index: logIndex(1), term: term(1) };
    },
  });
  const stamp = { producer: 40, epoch: 1, sequence: 1, bornAfter: logIndex(70) };
  await a.links.forward(two.actor, GROUP, { body: bodyOf('x'), stamp });
  assert.deepEqual(stamps, [stamp], 'without bornAfter, a new producer would look expired');
});

test('the rejection of a forwarded batch keeps its code and message', async (context) => {
  const { a, two } = await pair(context, {
    onForward: async () => {
      throw new FlotillaError('NOT_LEADER', 'actor 3 leads');
    },
  });
  await assert.rejects(a.links.forward(two.actor, GROUP, { body: bodyOf('x') }), {
    code: 'NOT_LEADER',
    message: 'actor 3 leads',
  });
});

test('the rejection of a forwarded batch keeps every field of its error', async (context) => {
  const fields = { reason: 'APPEND_OVERLOAD', leader: 'b:1', retryAfterMs: 700, hadNoEffect: true };
  const { a, two } = await pair(context, {
    onForward: () => Promise.reject(new FlotillaError('DATA_LOSS', 'quarantined', fields)),
  });
  const forwarded = a.links.forward(two.actor, GROUP, { body: bodyOf('x') });
  await assert.rejects(forwarded, { code: 'DATA_LOSS', message: 'quarantined', uncertain: false, ...fields });
});

test('the leader validates a forwarded body like one from a client', async (context) => {
  let forwarded = 0;
  const { a, two } = await pair(context, {
    checkBody: (body) => checkPackedBody(body, { eventDataBytes: 1024 }),
    onForward: async () => {
      forwarded++;
      return { firstCounter: counter(1), actor: actorId(1), index: logIndex(1), term: term(1) };
    },
  });
  const event = {
    parentId: undefined,
    namespace: '/a',
    type: '',
    contentType: '',
    metadata: new Map(),
    data: Buffer.from('x'),
  };
  const sound = packBody([event]);
  const large = packBody([{ ...event, data: Buffer.alloc(1025) }]);
  for (const body of [{ ...sound, checksum: 1 }, { ...sound, count: 4_000_000 }, bodyOf('no batch'), large]) {
    const refused = a.links.forward(two.actor, GROUP, { body });
    await assert.rejects(refused, { code: body === large ? 'MESSAGE_TOO_LARGE' : 'INVALID_ARGUMENT' });
  }
  assert.equal(forwarded, 0);
  await a.links.forward(two.actor, GROUP, { body: sound });
  assert.equal(forwarded, 1);
});

test('slow validation neither reorders forwarded batches nor loses a rejection', async (context) => {
  const proposed: string[] = [];
  const { a, two } = await pair(context, {
    checkBody: ({ body }) => {
      const text = Buffer.from(body).toString();
      if (text === 'quick') return undefined;
      return turn().then(() => (text === 'slow' ? undefined : Promise.reject(invalidArgument('it is wrong'))));
    },
    onForward: async (_from, _group, { body }) => {
      proposed.push(Buffer.from(body.body).toString());
      return { firstCounter: counter(1), actor: actorId(1), index: logIndex(1), term: term(1) };
    },
  });
  const forward = (text: string): Promise<unknown> => a.links.forward(two.actor, GROUP, { body: bodyOf(text) });
  await Promise.all([
    forward('slow'),
    assert.rejects(forward('wrong'), { code: 'INVALID_ARGUMENT' }),
    forward('quick'),
  ]);
  assert.deepEqual(proposed, ['slow', 'quick']);
});

test('forwarding without a link fails with NO_LEADER', async (context) => {
  const [one, two] = await makeMembers(2);
  assert.ok(one !== undefined && two !== undefined);
  const a = await startNode(context, { members: [one, two], self: one });
  await assert.rejects(a.links.forward(two.actor, GROUP, { body: bodyOf('x') }), { code: 'NO_LEADER' });
  await assert.rejects(a.links.forward(one.actor, GROUP, { body: bodyOf('x') }), { code: 'NO_LEADER' });
});

test('forwarding fails with OUTCOME_UNKNOWN if the link fails before the response', async (context) => {
  let arrived = 0;
  const { a, b, two } = await pair(context, {
    onForward: () => {
      arrived++;
      return new Promise(() => undefined);
    },
  });
  const outcomes = Promise.allSettled([
    a.links.forward(two.actor, GROUP, { body: bodyOf('x') }),
    a.links.forward(two.actor, GROUP, { body: bodyOf('y') }),
  ]);
  await until(() => arrived === 2, 'both have arrived');
  await b.kill();
  for (const outcome of await outcomes) {
    assert.equal(outcome.status, 'rejected');
    assert.equal(outcome.reason.code, 'OUTCOME_UNKNOWN');
  }
});

test('a bug on the leader is reported there, and the caller gets OUTCOME_UNKNOWN', async (context) => {
  const { a, b, two } = await pair(context, {
    onForward: async () => {
      throw new AssertionFailure('an invariant is broken');
    },
  });
  await assert.rejects(a.links.forward(two.actor, GROUP, { body: bodyOf('x') }), { code: 'OUTCOME_UNKNOWN' });
  await until(() => b.internalErrors.length === 1, 'the error is reported');
  assert.ok(b.internalErrors[0] instanceof AssertionFailure);
});

test('messages from one event loop iteration share a frame and keep their order', async (context) => {
  let frames = 0;
  const { a, b, two } = await pair(context, {
    onHeard: () => {
      frames++;
    },
  });
  frames = 0;
  const rounds = (): number[] =>
    b.received.flatMap(({ message }) => (message.type === 'heartbeat' ? [message.round] : []));
  for (let round = 1; round <= 200; round++) assert.ok(a.links.send(two.actor, GROUP, heartbeat(round), []));
  await until(() => rounds().length >= 200, 'everything has arrived');
  // The fixture's probe append may arrive late, in a separate frame.
  assert.ok(frames <= 2, `${frames} frames`);
  assert.deepEqual(
    rounds(),
    Array.from({ length: 200 }, (_, index) => index + 1),
  );
  const before = frames;
  assert.ok(a.links.send(two.actor, GROUP, heartbeat(201), []));
  await until(() => rounds().length === 201, 'it has arrived');
  assert.ok(frames > before);
});

test('messages sent while a frame is being written share the next frame', async (context) => {
  let frames = 0;
  const { a, b, two } = await pair(context, {
    onHeard: () => {
      frames++;
    },
  });
  frames = 0;
  // As on a busy node, each message is sent from a different callback and no write completes in between.
  for (let round = 1; round <= 200; round++) {
    assert.ok(a.links.send(two.actor, GROUP, heartbeat(round), []));
    await new Promise((resolve) => process.nextTick(resolve));
  }
  const arrived = (): number => b.received.filter(({ message }) => message.type === 'heartbeat').length;
  await until(() => arrived() === 200, 'everything has arrived');
  assert.ok(frames <= 3, `${frames} frames`);
});

test("delivers a full queue of heartbeats that exceeds a frame's field limit", async (context) => {
  const { a, b, two } = await pair(context, {});
  let sent = 0;
  while (a.links.send(two.actor, GROUP, heartbeat(sent + 1), [])) sent++;
  assert.ok(sent > 16_000);
  const arrived = (): number => b.received.filter(({ message }) => message.type === 'heartbeat').length;
  await until(() => arrived() === sent, 'everything has arrived');
});

test('a node heartbeat counts as a sign of life but delivers no Raft message', async (context) => {
  const heard: number[] = [];
  const { a, b, one, two } = await pair(context, { onHeard: (from) => void heard.push(from) });
  await until(() => heard.length > 0, 'the probe append has arrived');
  heard.length = 0;
  b.received.length = 0;
  for (let beat = 0; beat < 3; beat++) a.links.heartbeat(two.actor);
  await until(() => heard.length > 0, 'the heartbeat has arrived');
  assert.ok(heard.every((from) => from === one.actor));
  assert.ok(
    b.received.every(({ message }) => message.type === 'append'),
    'no Raft message is delivered',
  );
  assert.deepEqual(b.internalErrors, []);
});

test('clock checks are delivered but do not count as a sign of life', async (context) => {
  const heard: number[] = [];
  const told: ClockMessage[] = [];
  const { a, b, one, two } = await pair(context, {
    onHeard: (from) => void heard.push(from),
    onClock: (from, message) => {
      assert.equal(from, one.actor);
      told.push(message);
    },
  });
  await until(() => heard.length > 0, 'the probe append has arrived');
  heard.length = 0;
  a.links.sendClock(two.actor, { type: 'clock-request', requestId: 4 });
  await until(() => told.length > 0, 'the request has arrived');
  assert.deepEqual(told, [{ type: 'clock-request', requestId: 4 }]);
  assert.deepEqual(heard, []);
  assert.deepEqual(b.internalErrors, []);
});
