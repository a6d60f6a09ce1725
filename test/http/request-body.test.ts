import assert from 'node:assert/strict';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { PassThrough } from 'node:stream';
import { it } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { TimeSlicer } from '../../src/async/index.ts';
import { LIMITS } from '../../src/base/index.ts';
import { BodyMemory } from '../../src/http/server/body-memory.ts';
import { RequestBody } from '../../src/http/server/request-body.ts';

const PIECE = Buffer.alloc(2 * LIMITS.httpSmallBodyBytes);

/** Starts reading a request body and sends its first chunk. */
async function upload(memory: BodyMemory, principal = 'ann', piece = PIECE) {
  const sender = Object.assign(new PassThrough(), { headers: {} });
  const gone = new AbortController();
  const body = new RequestBody({
    request: sender as unknown as IncomingMessage,
    response: {} as ServerResponse,
    signal: gone.signal,
    memory,
    slices: new TimeSlicer({ nowMs: () => 0, soon: (run) => setImmediate(run) }),
  });
  body.principal = principal;
  const read = body.bytes().finally(() => body.close());
  sender.write(piece);
  await nextTurn();
  const finish = async (): Promise<void> => {
    sender.end(piece);
    assert.equal((await read).byteLength, 2 * piece.byteLength);
  };
  return { finish, gone };
}

it('request bodies that together exhaust the memory budget do not deadlock', async () => {
  const memory = new BodyMemory(4 * PIECE.byteLength);
  const uploads = await Promise.all(Array.from({ length: 8 }, () => upload(memory)));
  await Promise.all(uploads.map(({ finish }) => finish()));
});

it('stalled bodies block neither small bodies nor those of another principal', async () => {
  const memory = new BodyMemory(1);
  const stalled = await Promise.all(Array.from({ length: 8 }, () => upload(memory)));
  await (await upload(memory, 'ann', Buffer.from('small'))).finish();
  await (await upload(memory, 'bob')).finish();
  await Promise.all(stalled.map(({ finish }) => finish()));
});

it('a body that is cancelled while waiting for memory releases only what it acquired', async () => {
  const memory = new BodyMemory(1);
  const holders = [await upload(memory), await upload(memory)];
  const waiting = await upload(memory);
  const refused = assert.rejects(waiting.finish(), { code: 'CANCELLED' });
  await nextTurn();
  waiting.gone.abort();
  await refused;
  await Promise.all(holders.map(({ finish }) => finish()));
  const next = memory.open('ann', new AbortController().signal);
  assert.equal(next.hold(PIECE.byteLength), undefined);
  assert.notEqual(next.hold(1), undefined);
});

it('the streaming bodies of one principal cannot use up the memory of other principals', async () => {
  const memory = new BodyMemory(4 * PIECE.byteLength);
  const gone = new AbortController();
  const take = (principal: string): Promise<void> => memory.open(principal, gone.signal).holdBriefly(PIECE.byteLength);
  for (const principal of ['ann', 'ann', 'bob']) await take(principal);
  const refused = assert.rejects(take('ann'), { code: 'CANCELLED' });
  await take('bob');
  gone.abort();
  await refused;
});

it('a streamed upload returns its overdraft once it is within the budget again', async () => {
  const memory = new BodyMemory(1);
  const [streamed, other] = [1, 2].map(() => memory.open('ann', new AbortController().signal));
  await streamed.hold(PIECE.byteLength);
  await streamed.hold(PIECE.byteLength);
  streamed.release(2 * PIECE.byteLength);
  await streamed.holdBriefly(1);
  await assert.doesNotReject(async () => await other.hold(2 * PIECE.byteLength));
});
