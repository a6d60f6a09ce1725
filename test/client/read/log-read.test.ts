import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { FlotillaError, LIMITS } from '../../../src/base/index.ts';
import { FlotillaClient } from '../../../src/client/index.ts';
import type { LogPart } from '../../../src/client/read/log-read.ts';
import { encodeCheckpoint, proto } from '../../../src/codecs/index.ts';
import type { Handlers, ServerStream } from '../../../src/grpc-transport/index.ts';
import { RpcServer } from '../../../src/grpc-transport/server.ts';
import { listMembers } from '../../grpc-transport/rpc-fixture.ts';
import { StreamLog } from '../../offline/backup-fixture.ts';

type Sink = ServerStream<proto.ReadLogResponse>;
/** A faulty handler that replaces the normal response to one call. */
type FaultyHandler = (request: proto.ReadLogRequest, sink: Sink) => Promise<void>;

/** Starts a node that serves `log`, optionally with injected faults. Returns its address and the requests received. */
async function nodeWith(
  t: TestContext,
  log: StreamLog,
  options: { mischief?: FaultyHandler[]; through?: number } = {},
): Promise<{ address: string; requests: proto.ReadLogRequest[] }> {
  const { mischief = [], through = log.records.length } = options;
  const requests: proto.ReadLogRequest[] = [];
  const handlers: Handlers<typeof proto.BackupServiceDefinition> = {
    restoreLog: async () => assert.fail('nothing is restored'),
    readCatalogue: async () => assert.fail('the catalogue is not read'),
    recordBackup: async () => assert.fail('no backup is recorded'),
    getBackupStatus: async () => assert.fail('the status is not read'),
    readLog: async (request, sink) => {
      requests.push(request);
      const harm = mischief.shift();
      if (harm !== undefined) return harm(request, sink);
      await sendStart(log, request, sink, through);
      for (const { index, bytes } of log.records.slice(0, through)) {
        if (index <= (request.after?.index ?? 0)) continue;
        await sink.send({ content: { $case: 'records', value: { records: [bytes] } } });
      }
    },
  };
  const server = new RpcServer({ onInternalError: (error) => assert.fail(String(error)) });
  server.add(proto.BackupServiceDefinition, handlers);
  const cluster = proto.ClusterServiceDefinition;
  server.add({ ...cluster, methods: { listMembers: cluster.methods.listMembers } }, { listMembers });
  const port = await server.listen('127.0.0.1', 0);
  server.setServing(true);
  t.after(() => server.close(0));
  return { address: `127.0.0.1:${port}`, requests };
}

async function sendStart(
  log: StreamLog,
  { after }: proto.ReadLogRequest,
  sink: Sink,
  through = log.records.length,
): Promise<void> {
  const checkpoint = after === undefined ? encodeCheckpoint(log.checkpoint) : Buffer.alloc(0);
  const { incarnation } = log.checkpoint;
  const started = { clusterId: 'c'.repeat(32), incarnation, throughIndex: through, confirmed: true, activeVersion: 9 };
  await sink.send({ content: { $case: 'started', value: { ...started, checkpointBytes: checkpoint.byteLength } } });
  for (let at = 0; at < checkpoint.byteLength; at += 100)
    await sink.send({ content: { $case: 'checkpoint', value: checkpoint.subarray(at, at + 100) } });
}

/** Returns a handler that sends the start message and these records, then ends the call early. */
function sends(log: StreamLog, records: readonly Uint8Array[], after: 'ended' | 'lost' = 'ended'): FaultyHandler {
  return async (request, sink) => {
    await sendStart(log, request, sink);
    await sink.send({ content: { $case: 'records', value: { records: [...records] } } });
    if (after === 'lost') throw new FlotillaError('SHUTTING_DOWN', 'the node is stopping');
  };
}

async function readAllParts(
  t: TestContext,
  hosts: string[],
  options: Parameters<FlotillaClient['readLog']>[0] = {},
  timeoutMs = 2000,
): Promise<LogPart[]> {
  const client = new FlotillaClient({ hosts, timeoutMs });
  t.after(() => client.close());
  const parts: LogPart[] = [];
  for await (const part of client.readLog(options)) parts.push(part);
  return parts;
}

const indexesOf = (parts: readonly LogPart[]): number[] =>
  parts.flatMap((part) => (part.kind === 'records' ? part.records.map(({ index }) => index) : []));

function filledLog(): StreamLog {
  const log = new StreamLog();
  log.addMany(9);
  return log;
}

test('readLog yields a start with the reassembled checkpoint, then the records', async (t) => {
  const log = filledLog();
  const { address } = await nodeWith(t, log);
  const [first, ...rest] = await readAllParts(t, [address]);
  assert.ok(first?.kind === 'start');
  assert.deepEqual(first.start.checkpoint, encodeCheckpoint(log.checkpoint));
  assert.deepEqual([first.start.throughIndex, first.start.confirmed], [9, true]);
  assert.deepEqual(indexesOf(rest), [1, 2, 3, 4, 5, 6, 7, 8, 9]);
});

test('readLog yields only a start if there are no new records', async (t) => {
  const log = filledLog();
  const { address } = await nodeWith(t, log);
  const parts = await readAllParts(t, [address], {
    after: { tail: log.tail, incarnation: log.checkpoint.incarnation },
  });
  assert.deepEqual(
    parts.map(({ kind }) => kind),
    ['start'],
  );
});

test('readLog resumes from its last position after any fault', async (t) => {
  const log = filledLog();
  const bytes = log.records.map((record) => record.bytes);
  const flipped = bytes.map((record) => Buffer.from(record));
  const fourth = flipped[3] ?? assert.fail();
  fourth[50] = (fourth[50] ?? 0) ^ 1;
  const { address, requests } = await nodeWith(t, log, {
    mischief: [
      // In order: a lost connection, a corrupt record, a gap, duplicate records, and a call that ends early.
      sends(log, bytes.slice(0, 2), 'lost'),
      sends(log, flipped.slice(2, 5)),
      sends(log, [...bytes.slice(2, 3), ...bytes.slice(5)]),
      sends(log, [...bytes.slice(2, 4), ...bytes.slice(2, 4)]),
      sends(log, bytes.slice(2, 4)),
    ],
  });
  assert.deepEqual(indexesOf(await readAllParts(t, [address], {}, 20_000)), [1, 2, 3, 4, 5, 6, 7, 8, 9]);
  assert.deepEqual(
    requests.map(({ after, incarnation }) => [after?.index ?? 0, incarnation !== '']),
    [
      [0, false],
      [2, true],
      [2, true],
      [2, true],
      [2, true],
      [4, true],
    ],
  );
});

test('readLog skips a lagging node', async (t) => {
  const log = filledLog();
  const lost = await nodeWith(t, log, {
    mischief: [
      sends(
        log,
        log.records.slice(0, 2).map(({ bytes }) => bytes),
        'lost',
      ),
    ],
  });
  const behind = await nodeWith(t, log, { through: 5 });
  const parts = await readAllParts(t, [lost.address, behind.address], {}, 20_000);
  assert.deepEqual(indexesOf(parts), [1, 2, 3, 4, 5, 6, 7, 8, 9]);
  assert.ok(behind.requests.length > 0, 'the lagging node was tried');
});

test('readLog does not retry permanent errors, and rejects an oversized checkpoint', async (t) => {
  const log = filledLog();
  const refuse = (code: 'POSITION_MISMATCH' | 'POSITION_REMOVED' | 'NOT_FOUND'): FaultyHandler => {
    return async () => await Promise.reject(new FlotillaError(code, 'no'));
  };
  for (const code of ['POSITION_MISMATCH', 'POSITION_REMOVED', 'NOT_FOUND'] as const) {
    const { address, requests } = await nodeWith(t, log, { mischief: [refuse(code)] });
    await assert.rejects(readAllParts(t, [address]), { code });
    assert.equal(requests.length, 1);
  }
  const started = {
    clusterId: '',
    incarnation: '',
    throughIndex: 9,
    confirmed: true,
    activeVersion: 9,
    checkpointBytes: LIMITS.snapshotBytes + 1,
  };
  const greedy = await nodeWith(t, log, {
    mischief: [
      async (_, sink) => {
        await sink.send({ content: { $case: 'started', value: started } });
      },
    ],
  });
  await assert.rejects(readAllParts(t, [greedy.address]), { code: 'MESSAGE_TOO_LARGE' });
});
