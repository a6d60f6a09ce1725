import { after, type TestContext } from 'node:test';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { Cluster, type ClusterOptions } from './cluster.ts';

type Body = (client: FlotillaClient) => Promise<void>;

/**
 * One cluster for the tests of a file that neither stop nor reconfigure nodes. The returned function wraps a test body
 * and passes it a client for a new, empty stream.
 */
export function sharedCluster(options: ClusterOptions): (body: Body) => (context: TestContext) => Promise<void> {
  let cluster: Cluster | undefined;
  let streams = 0;
  after(() => cluster?.close());
  return (body) => async (context) => {
    cluster ??= await Cluster.plan(options);
    await cluster.start();
    const stream = `test-${++streams}`;
    await using client = cluster.client({ stream });
    try {
      await client.createStream(stream);
      await body(client);
      cluster.assertNoEventLoopStalls();
    } catch (error) {
      context.diagnostic(cluster.logs());
      throw error;
    }
  };
}
