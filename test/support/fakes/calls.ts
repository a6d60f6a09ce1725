import assert from 'node:assert/strict';
import type { Streams } from '../../../src/service/index.js';
import { type Calls, callsOver } from '../../../src/service/routing/calls.js';

/** Returns `Calls` for a single node. Relaying a call fails the test. */
export function singleNodeCalls(streams: Streams): Calls {
  return callsOver({ addressOf: () => undefined, open: () => assert.fail('no call should be relayed') }, streams);
}
