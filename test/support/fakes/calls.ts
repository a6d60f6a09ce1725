import assert from 'node:assert/strict';
import { Dispatcher } from '../../../src/service/context/dispatcher.ts';
import type { Relay, Streams } from '../../../src/service/index.ts';

/** Returns a dispatcher for a node that has streams but no cluster. */
export function dispatcherOver(relay: Relay, streams: Streams): Dispatcher {
  return new Dispatcher(relay, streams, () => ({ cluster: undefined }));
}

/** Returns a dispatcher for a single node. Relaying a call fails the test. */
export function singleNodeDispatcher(streams: Streams): Dispatcher {
  return dispatcherOver({ addressOf: () => undefined, open: () => assert.fail('no call should be relayed') }, streams);
}
