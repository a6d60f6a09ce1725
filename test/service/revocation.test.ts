import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FlotillaError, unrestricted } from '../../src/base/index.ts';
import { Revocations } from '../../src/service/revocation.ts';

const key = { name: 'shop', hash: 'hash', permissions: [], createdMs: 1000 };
const webhook = { stream: 'orders', name: 'shop', url: 'http://127.0.0.1:9', paused: true };

/** The stream answers each of its two searches only after failing with these codes. */
function revokeAfter(...codes) {
  const answering = (answer) => {
    const left = [...codes];
    return async () => {
      if (left.length > 0) throw new FlotillaError(left.shift(), 'no answer');
      return answer;
    };
  };
  const state = { apiKeys: [key], users: [], streams: [{ name: 'orders' }] };
  const view = () => ({ cluster: { state, group: { confirmReadIndex: async () => undefined } } });
  const revocations = new Revocations(view, { ofAccount: answering([webhook]) }, { list: answering([]) });
  return revocations.run(unrestricted('admin'), { kind: 'key', name: 'shop' }, async () => undefined);
}

test('a revocation pauses webhooks although their stream changes leaders', async () => {
  assert.deepEqual(await revokeAfter('NOT_LEADER', 'OUTCOME_UNKNOWN'), {
    webhooks: [webhook],
    schedules: [],
    uncheckedStreams: [],
  });
});

test('a revocation names a stream that refuses the search', async () => {
  await assert.rejects(revokeAfter('PERMISSION_DENIED'), {
    code: 'OUTCOME_UNKNOWN',
    message: /did not answer: orders\./,
  });
});
