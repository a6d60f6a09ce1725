import assert from 'node:assert/strict';
import { createPublicKey } from 'node:crypto';
import { test } from 'node:test';
import { inspect } from 'node:util';
import { ClusterKey } from '../../src/security/index.js';

/** It must not change: a cluster whose nodes make other certificates of its key falls apart. */
const TEXT = 'flotilla-cluster-key-AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8';

test('a key gives the same authority on every node and with every version', () => {
  const { x, y } = createPublicKey(ClusterKey.parse(`${TEXT}\n`).authorityKey).export({ format: 'jwk' });
  assert.deepEqual(
    { x, y },
    {
      x: 'UkoeXZR-gWMfvKIxLW0WQI3dLAX0guuzyacJ-eJZJFc',
      y: 'iCfA58F6irG8SuVcfi_a-rGZOXd2VLxDd1WthDTlHFk',
    },
  );
});

test('a new key is another one, and its text is read back', () => {
  const [one, other] = [ClusterKey.generate(), ClusterKey.generate()];
  assert.notEqual(one.text, other.text);
  assert.equal(ClusterKey.parse(one.text).text, one.text);
});

test('what is no key is refused, and not repeated', () => {
  for (const text of ['', 'secret', TEXT.slice(0, -1), `${TEXT}A`, `${TEXT} x`])
    assert.throws(() => ClusterKey.parse(text), {
      code: 'INVALID_ARGUMENT',
      message: 'not a valid cluster key; create one with: flotilla keygen',
    });
});

test('no log shows a key', () => {
  const key = ClusterKey.parse(TEXT);
  assert.doesNotMatch(
    `${inspect(key, { showHidden: true, depth: 5 })} ${JSON.stringify({ key })}`,
    /AAECAw|0, 1, 2|00 01 02/,
  );
});
