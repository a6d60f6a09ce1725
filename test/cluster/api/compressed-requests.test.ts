/** Tests that small requests which decompress to large ones neither exhaust a node's memory nor block it. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type ClientHttp2Session, connect } from 'node:http2';
import { test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { LIMITS } from '../../../src/base/index.ts';
import { encodeMessage, proto } from '../../../src/codecs/index.ts';
import { withReadyCluster } from '../../support/processes/cluster.ts';
import { newEvent } from '../../support/processes/cluster-node.ts';

const MIB = 1024 * 1024;
/**
 * An idle node uses about 100 MiB, and its thread for large batches may use three times that. Without protection, these
 * requests take 1.5 to 3.5 GiB.
 */
const RESIDENT_BYTES_MAX = 700 * MIB;

/** Encodes `count` empty events. */
const emptyEvents = (count: number): Buffer => Buffer.alloc(2 * count, Uint8Array.from([0x12, 0x00]));

test(
  'rejects small requests that inflate to millions of events, even 100 at once, and stays responsive',
  withReadyCluster({ nodes: 1 }, async (cluster) => {
    const node = cluster.node(1);
    const session = connect(`http://${node.address}`);
    const refused = {
      status: '3',
      message: `events: exceeds the limit of ${LIMITS.eventsPerBatch} events per batch`,
    };
    for (const count of [3_000_000, 9_900_000])
      assert.deepEqual(await append(session, gzipSync(emptyEvents(count)), true), refused);
    assert.deepEqual(await append(session, emptyEvents(1_000_000), false), refused);
    const bomb = gzipSync(emptyEvents(9_900_000));
    assert.ok(bomb.byteLength < 32 * 1024);
    const outcomes = await Promise.all(Array.from({ length: 100 }, () => append(session, bomb, true)));
    for (const outcome of outcomes) assert.deepEqual(outcome, refused);

    const events = Array.from({ length: LIMITS.eventsPerBatch }, (_, at) =>
      newEvent({ namespace: `/n/${at % 100}`, data: Buffer.from('x') }),
    );
    const largest = encodeMessage(proto.AppendRequest, {
      stream: '',
      events,
      conditions: [],
      packed: undefined,
      producer: undefined,
      idempotencyKey: '',
      contentDigest: undefined,
      job: undefined,
    });
    for (const compressed of [false, true]) {
      assert.deepEqual(await append(session, compressed ? gzipSync(largest) : largest, compressed), {
        status: '0',
        message: '',
      });
    }
    session.destroy();
    cluster.assertNoEventLoopStalls();
    const peak = node.residentBytes('peak');
    assert.ok(peak < RESIDENT_BYTES_MAX, `the node used ${Math.round(peak / MIB)} MiB`);
    assert.equal((await cluster.equalDumps()).length, 2 * LIMITS.eventsPerBatch);
  }),
);

async function append(
  session: ClientHttp2Session,
  message: Uint8Array,
  compressed: boolean,
): Promise<{ status: string; message: string }> {
  const stream = session.request({
    ':method': 'POST',
    ':path': '/flotilla.v1.EventService/Append',
    'content-type': 'application/grpc',
    te: 'trailers',
    ...(compressed ? { 'grpc-encoding': 'gzip' } : {}),
  });
  const told: Record<string, unknown> = {};
  stream
    .on('response', (headers) => Object.assign(told, headers))
    .on('trailers', (headers) => Object.assign(told, headers));
  stream.resume();
  const prefix = Buffer.from([compressed ? 1 : 0, 0, 0, 0, 0]);
  prefix.writeUInt32BE(message.byteLength, 1);
  stream.end(Buffer.concat([prefix, message]));
  await once(stream, 'close');
  const text = decodeURI(String(told['grpc-message'] ?? ''));
  return { status: String(told['grpc-status']), message: text === 'OK' ? '' : text };
}
