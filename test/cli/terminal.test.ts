/** Tests how the CLI prints stored control characters to a terminal and to a pipe. */
import assert from 'node:assert/strict';
import { Writable } from 'node:stream';
import { test } from 'node:test';
import { Output } from '../../cli/io/output.ts';
import { withTestCluster } from '../support/in-memory.ts';

const MARK = 'mark\u009b31m\u202eRLO\u061c\x7f\x1b[0m\r\\\u009b';
const RAW = /[^\P{Cc}\n\t]|\p{Bidi_Control}/u;

async function written(isTTY: boolean, ...pieces: readonly (string | Uint8Array)[]): Promise<Buffer> {
  const chunks: Buffer[] = [];
  const stream = new Writable({
    write: (chunk: Buffer, _, done) => {
      chunks.push(chunk);
      done();
    },
  });
  const output = new Output(Object.assign(stream, { isTTY }));
  for (const piece of pieces) await output.write(piece);
  await output.flush();
  return Buffer.concat(chunks);
}

test('terminal output has no raw control characters, and JSON output keeps its values', async () => {
  assert.doesNotMatch(String(await written(true, MARK, Buffer.from(MARK), Uint8Array.of(0x9b))), RAW);
  const value = { [MARK]: [MARK, 'ö✓😀\n\t'] };
  const json = String(await written(true, JSON.stringify(value, undefined, 2)));
  assert.doesNotMatch(json, RAW);
  assert.deepEqual(JSON.parse(json), value);
});

test('a pipe gets the exact bytes', async () => {
  const bytes = Uint8Array.from({ length: 256 }, (_, at) => at);
  assert.deepEqual(await written(false, MARK, bytes), Buffer.concat([Buffer.from(MARK), bytes]));
});

test(
  'a webhook URL with a control character is rejected',
  withTestCluster({}, async ({ client }) => {
    const webhook = client.webhook('shipping');
    const expected = { code: 'INVALID_ARGUMENT', message: /^url: must not contain control characters/ };
    await assert.rejects(webhook.create({ url: 'http://127.0.0.1:1/\x1b' }), expected);
    await webhook.create({ url: 'http://127.0.0.1:1/%1B/ö' });
    for (const control of '\x1b\r\n\t\x7f\u009b\u202e')
      await assert.rejects(webhook.set({ url: `http://127.0.0.1:1/a${control}b` }), expected);
  }),
);
