import assert from 'node:assert/strict';
import { test } from 'node:test';
import { initialCheckpoint } from '../../src/backup/index.ts';
import { decodeCheckpoint, encodeCheckpoint } from '../../src/codecs/index.ts';

const { state: _, ...ORIGIN } = initialCheckpoint('a'.repeat(32));
const state = Buffer.from('the state');
const stored = (fields: object): Buffer => Buffer.from(`${JSON.stringify({ ...fields, ...ORIGIN })}\n${state}`);

test('a checkpoint is written in format 7, and every released format is read', () => {
  assert.match(encodeCheckpoint({ ...ORIGIN, state }).toString(), /^\{"format":7,/);
  for (let format = 1; format <= 7; format++)
    assert.deepEqual(decodeCheckpoint(stored({ format })), { ...ORIGIN, state });
  for (const format of [0, 8, '1', undefined])
    assert.throws(() => decodeCheckpoint(stored({ format })), { code: 'FOREIGN_NODE' });
});

test('the state of a checkpoint that was sent to 0.2.0 is taken from its first line', () => {
  const full = Buffer.from('the state with its keys');
  assert.deepEqual(decodeCheckpoint(stored({ format: 1, fullState: full.toString('base64') })).state, full);
});
