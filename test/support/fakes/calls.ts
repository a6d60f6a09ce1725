import assert from 'node:assert/strict';
import type { Streams } from '../../../src/service/index.js';
import { type Calls, callsOver } from '../../../src/service/routing/calls.js';

/** Where there is no other node. */
export function callsAlone(streams: Streams): Calls {
  return callsOver({ addressOf: () => undefined, open: () => assert.fail('nothing is passed on') }, streams);
}
