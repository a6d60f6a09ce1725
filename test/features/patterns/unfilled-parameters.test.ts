import assert from 'node:assert/strict';
import { test } from 'node:test';
import { defineEvents } from '../../../src/client/index.js';
import { startTestCluster } from '../../support/in-memory.js';
import { captureWarnings } from '../../support/warnings.js';

const SENT = '/parcels/{id}/sent';
const events = defineEvents({ [SENT]: {}, '/opened': {} });

test("a typed append reports a template that is used as the event's namespace", async (context) => {
  await using cluster = await startTestCluster();
  const [store, warnings] = [cluster.client.typed(events), captureWarnings(context)];
  await store.append([events.event(SENT, { id: '{id}' }), { namespace: '/opened' }]);
  assert.deepEqual(warnings, []);
  await store.produce({ namespace: SENT });
  assert.match(warnings.join(), /is a template.*event\(\)/);
});
