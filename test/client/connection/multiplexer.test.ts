import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS } from '../../../src/base/index.js';
import { Multiplexer } from '../../../src/client/connection/multiplexer.js';
import { mockedTime } from '../../support/fakes/mocked-time.js';

test('a call that is queued on a blocked stream times out, even if no sent call is waiting', async (context) => {
  const advance = mockedTime(context);
  const forever = () => new Promise(() => undefined);
  const multiplexer = new Multiplexer('node:1', { send: forever, receive: forever, cancel: () => undefined });
  const get = { action: { $case: 'get', value: { stream: '' } }, windowBytes: 1024, timeoutMs: 1000 };
  void multiplexer.run(Promise.resolve());
  const sent = multiplexer.start(get);
  await advance(0);
  sent.cancel();

  let failure: unknown;
  multiplexer
    .start(get)
    .next()
    .catch((error) => {
      failure = error.code;
    });
  await advance(LIMITS.clientOverdueMs);
  assert.equal(failure, 'DEADLINE_EXCEEDED');
  assert.equal(multiplexer.acceptsCalls, false);
});
