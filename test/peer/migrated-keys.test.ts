import assert from 'node:assert/strict';
import { test } from 'node:test';
import { NodeKey } from '../../src/codecs/index.ts';
import { MigratedKeys } from '../../src/peer/index.ts';
import { UNPINNED } from '../../src/state-machines/cluster/index.ts';

const [first, second] = [NodeKey.generate(), NodeKey.generate()];

test('trusts the first key that a migrated member presents, until the cluster state pins another key', () => {
  const saved: unknown[] = [];
  const keys = new MigratedKeys({ pins: { old: UNPINNED }, onChange: (pins) => saved.push(pins) });
  const accepted = (): boolean[] => [first, second].map(({ publicKey }) => keys.accept('old', publicKey));
  assert.deepEqual(accepted(), [true, false]);
  assert.deepEqual(saved, [{ old: first.instance }]);
  keys.follow({ old: UNPINNED });
  assert.equal(keys.fingerprintOf('old'), first.instance);
  keys.follow({ old: second.instance });
  assert.deepEqual(accepted(), [false, true]);
});

test('an unlisted instance is accepted only by a migrated node that has not caught up', () => {
  assert.equal(new MigratedKeys({ pins: {} }).accept('other', first.publicKey), false);
  const keys = new MigratedKeys({ pins: {}, self: 'self' });
  keys.follow({ self: UNPINNED });
  assert.equal(keys.accept('other', first.publicKey), true);
  keys.follow({ self: second.instance });
  assert.equal(keys.accept('other', first.publicKey), false);
});
