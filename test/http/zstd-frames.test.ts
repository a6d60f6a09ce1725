import assert from 'node:assert/strict';
import { buffer } from 'node:stream/consumers';
import { test } from 'node:test';
import { zstdFrames } from '../../src/http/server/zstd-frames.js';
import { fc } from '../support/fast-check.js';

const FRAMES = [
  // A window size, a raw block and a checksum.
  '28b52ffd 04 58 190000 616263 00000000',
  // A single segment with a run-length block and an empty last block.
  '28b52ffd 20 05 2a0000 61 010000',
  // A dictionary id of four bytes and a content size of two.
  '28b52ffd 63 01020304 0000 0d0000 00',
  // Skippable frames.
  '5f2a4d18 02000000 ffff',
  '502a4d18 00000000',
].map((hex) => Buffer.from(hex.replaceAll(' ', ''), 'hex'));

async function split(body: Buffer, pieceBytes: number): Promise<Buffer[]> {
  async function* pieces(): AsyncGenerator<Buffer> {
    for (let at = 0; at < body.length; at += pieceBytes) yield body.subarray(at, at + pieceBytes);
  }
  const frames: Buffer[] = [];
  for await (const frame of zstdFrames(pieces())) frames.push(await buffer(frame));
  return frames;
}

test('finds zstd frames regardless of chunk boundaries, and rejects a partial frame', async () => {
  const bodies = fc.array(fc.constantFrom(...FRAMES), { minLength: 1, maxLength: 4 });
  await fc.assert(
    fc.asyncProperty(bodies, fc.integer({ min: 1, max: 40 }), fc.nat(), async (frames, pieceBytes, cut) => {
      const body = Buffer.concat(frames);
      assert.deepEqual(await split(body, pieceBytes), frames);
      const missing = 1 + (cut % ((frames.at(-1)?.length ?? 0) - 1));
      await assert.rejects(split(body.subarray(0, -missing), pieceBytes), /unexpected end/);
      await assert.rejects(split(Buffer.concat([body, Buffer.from('text')]), pieceBytes), /not a zstd frame/);
    }),
  );
});
