import assert from 'node:assert/strict';
import { createPublicKey } from 'node:crypto';
import { test } from 'node:test';
import { inspect } from 'node:util';
import { ClusterKey } from '../../src/security/index.ts';

/** The CA key derived from this text must never change, or nodes of different versions would not trust each other. */
const TEXT = 'flotilla-cluster-key-AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8';

test('a cluster key derives the same CA key on every node and in every version', () => {
  const { x, y } = createPublicKey(ClusterKey.parse(`${TEXT}\n`).authorityKey).export({ format: 'jwk' });
  assert.deepEqual(
    { x, y },
    {
      x: 'UkoeXZR-gWMfvKIxLW0WQI3dLAX0guuzyacJ-eJZJFc',
      y: 'iCfA58F6irG8SuVcfi_a-rGZOXd2VLxDd1WthDTlHFk',
    },
  );
});

test('generated keys are distinct and round-trip through their text form', () => {
  const [one, other] = [ClusterKey.generate(), ClusterKey.generate()];
  assert.notEqual(one.text, other.text);
  assert.equal(ClusterKey.parse(one.text).text, one.text);
});

test('rejects an invalid key without echoing it', () => {
  for (const text of ['', 'secret', TEXT.slice(0, -1), `${TEXT}A`, `${TEXT} x`])
    assert.throws(() => ClusterKey.parse(text), {
      code: 'INVALID_ARGUMENT',
      message: 'not a valid cluster key; create one with: flotilla keygen',
    });
});

test('inspect() and JSON.stringify() do not reveal a key', () => {
  const key = ClusterKey.parse(TEXT);
  assert.doesNotMatch(
    `${inspect(key, { showHidden: true, depth: 5 })} ${JSON.stringify({ key })}`,
    /AAECAw|0, 1, 2|00 01 02/,
  );
});
