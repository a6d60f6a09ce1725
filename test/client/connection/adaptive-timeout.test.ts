import assert from 'node:assert/strict';
import { mock, test } from 'node:test';
import { LIMITS } from '../../../src/base/index.ts';
import { AdaptiveTimeout } from '../../../src/client/connection/adaptive-timeout.ts';

const USUAL_MS = LIMITS.clientOverdueMs;

test('triples the timeout for a while once every host has timed out in a row', (context) => {
  let nowMs = 0;
  mock.method(performance, 'now', () => nowMs);
  context.after(() => mock.restoreAll());
  const timeout = new AdaptiveTimeout({ all: ['a:1', 'b:1'] });
  for (let outage = 0; outage < 10; outage++) {
    timeout.recordTimeout(USUAL_MS);
    assert.equal(timeout.ms, USUAL_MS, 'the other node responds in time');
    timeout.recordResponse();
  }
  timeout.recordTimeout(USUAL_MS);
  timeout.recordTimeout(USUAL_MS);
  assert.equal(timeout.ms, 3 * USUAL_MS);
  // A response within the longer timeout does not prove that the default is sufficient.
  timeout.recordResponse();
  assert.equal(timeout.ms, 3 * USUAL_MS);
  nowMs += LIMITS.clientOverdueMsMax;
  assert.equal(timeout.ms, USUAL_MS);
});
