import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS, present } from '../../src/base/index.ts';
import { proto } from '../../src/codecs/index.ts';
import { FrameQueue, frameOf, MESSAGE_BYTES_MAX, Outbox } from '../../src/grpc-transport/index.ts';

/** Starts one message per call, with these numbers of parts, under a limit of two parts. */
function start(...sizes: number[]) {
  const sent: number[] = [];
  const writes: (() => void)[] = [];
  const outbox = new Outbox({
    isBulk: false,
    splitBytesMax: 2 * LIMITS.sessionPartBytes,
    expectsMore: () => false,
    write: (frames, written) => {
      sent.push(...frames.map(({ callId }) => callId));
      writes.push(written);
    },
  });
  const queues = sizes.map((parts, id) => {
    const queue = new FrameQueue();
    outbox.add(queue, frameOf(id, proto.FrameKind.MESSAGE, new Uint8Array(parts * LIMITS.sessionPartBytes)));
    return queue;
  });
  outbox.flush();
  return {
    drop: (id: number): void => outbox.drop(present(queues[id], 'a queue')),
    /** Returns the call ids of all frames. */
    finish(): string {
      for (const written of writes) written();
      return sent.join('');
    },
  };
}

test('messages over the limit are sent one at a time, and smaller ones pass them', () => {
  assert.equal(start(3, 3, 3, 2, 1).finish(), '034030111222');
});

test('dropping a partly sent or a waiting message lets the others continue', () => {
  const { drop, finish } = start(3, 3, 3);
  drop(1);
  drop(0);
  assert.equal(finish(), '00222');
});

test("a client's incomplete requests fit in the budget of its connection", () => {
  const bytes = LIMITS.sessionSplitBytes + MESSAGE_BYTES_MAX + LIMITS.sessionQueuedRequestBytes;
  assert.ok(bytes < LIMITS.inboundBytesPerConnection);
});
