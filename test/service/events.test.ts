import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS } from '../../src/base/index.ts';
import { EventUseCases } from '../../src/service/events.ts';
import { unrestricted } from '../../src/service/index.ts';
import { AppendAdmission } from '../../src/service/produce/append-admission.ts';
import { ReadResources } from '../../src/service/read/read-resources.ts';
import { createMetrics } from '../../src/telemetry/index.ts';
import { singleNodeDispatcher } from '../support/fakes/calls.ts';
import { TestCluster } from '../support/fakes/test-cluster.ts';

test('counts rejected appends by error code, whichever step rejects them', async (context) => {
  const cluster = new TestCluster();
  const metrics = createMetrics();
  context.after(() => metrics.close());
  const streams = {
    find: () => cluster.stream(1),
    seek: async () => cluster.stream(1),
    leaderAddress: () => undefined,
    memberAddresses: () => [],
  };
  const events = new EventUseCases({
    view: () => ({ cluster: undefined }),
    streams,
    dispatcher: singleNodeDispatcher(streams),
    metrics,
    readResources: new ReadResources(),
    admission: new AppendAdmission({ limits: { eventDataBytes: LIMITS.eventDataBytes }, metrics }),
  });
  const append = (namespace: string): Promise<unknown> =>
    events.append(unrestricted('test'), {
      stream: '',
      content: { kind: 'events', events: [{ namespace, data: Buffer.alloc(1) }] },
    });
  await assert.rejects(append(' '), { code: 'INVALID_ARGUMENT' });
  await assert.rejects(append('/a'), { code: 'NO_LEADER' });
  const { body } = await metrics.exposition();
  for (const code of ['INVALID_ARGUMENT', 'NO_LEADER'])
    assert.match(body, new RegExp(`refusals_total{code="${code}"} 1`));
});
