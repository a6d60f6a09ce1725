import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { FlotillaError } from '../../../src/base/index.ts';
import { proto } from '../../../src/codecs/index.ts';
import { channelSecurity, RpcClient } from '../../../src/grpc-transport/index.ts';
import type { Cluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';

export interface LeaseCalls {
  acquire(instance: string, more?: Partial<proto.AcquireProjectionRequest>): Promise<proto.Projection>;
  update(instance: string, epoch: number, more?: Partial<proto.UpdateProjectionRequest>): Promise<proto.Projection>;
}

/** Makes individual calls for projection `p` through one node. Leases last an hour and are never renewed. */
export async function leaseCalls(
  context: TestContext,
  cluster: Cluster,
  actor: number,
  stream: string,
  apiKey: string,
): Promise<LeaseCalls> {
  const security = channelSecurity({ authorities: [cluster.key.ca], apiKey });
  const client = new RpcClient(proto.ProjectionServiceDefinition, cluster.node(actor).address, { security });
  context.after(() => client.close());
  const isKnown = (error: unknown): boolean => error instanceof FlotillaError && error.code === 'PERMISSION_DENIED';
  await until('the node accepts the credentials', () =>
    client.unary('listProjections', { stream }).then(Boolean, isKnown),
  );
  const projectionOf = ({ projection }: proto.GetProjectionResponse): proto.Projection => projection ?? assert.fail();
  const named = { stream, name: 'p' };
  return {
    acquire: (instance, more) =>
      client
        .unary('acquireProjection', {
          ...named,
          filter: undefined,
          create: true,
          instance,
          leaseMs: 3_600_000,
          growFilter: false,
          joinedGeneration: 0,
          ...more,
        })
        .then(projectionOf),
    update: (instance, epoch, more) =>
      client
        .unary('updateProjection', {
          ...named,
          instance,
          epoch,
          commit: undefined,
          release: false,
          failure: undefined,
          batch: undefined,
          ...more,
        })
        .then(projectionOf),
  };
}
