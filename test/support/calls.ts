import assert from 'node:assert/strict';
import { type Calls, callsOver } from '../../src/service/calls.js';
import type { Streams } from '../../src/service/index.js';

/** Where there is no other node. */
export function callsAlone(streams: Streams): Calls {
  return callsOver({ addressOf: () => undefined, open: () => assert.fail('nothing is passed on') }, streams);
}
