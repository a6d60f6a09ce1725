import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Block } from '../../../src/stream/event-index/tree/block.ts';
import { BlockQueues } from '../../../src/stream/event-index/tree/block-cache.ts';

const BLOCK_BYTES = 1000;

for (const isLeaf of [false, true])
  test(`a cached ${isLeaf ? 'leaf' : 'inner block'} does not retain the pool that it was read into`, () => {
    const pool = Buffer.alloc(64 * 1024).fill(7, 0, BLOCK_BYTES - 4);
    const block = new Block(pool.subarray(0, BLOCK_BYTES));
    const queues = new BlockQueues();
    const cached = new Map<number, Block>();
    // A leaf is cached when it is read again.
    for (let read = 0; read < (isLeaf ? 2 : 1); read++) queues.keep(cached, 1, block, isLeaf);

    assert.deepEqual(cached.get(1)?.bytes, block.bytes);
    assert.equal(cached.get(1)?.bytes.buffer.byteLength, BLOCK_BYTES);
    assert.ok(queues.bytes < 2 * BLOCK_BYTES, `${queues.bytes} bytes are charged`);
    queues.evict(cached);
    assert.deepEqual([cached.size, queues.bytes], [0, 0]);
  });
