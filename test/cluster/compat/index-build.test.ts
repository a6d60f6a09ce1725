import { test } from 'node:test';
import { checkReadersOutlastBuild } from '../../features/operations/held-builds.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { LAST_RELEASE, releasedClientModule } from './release-build.ts';

test(
  'the reads, tails, projections and workers of the last release wait for a build that outlasts their timeout',
  withEmbeddedCluster({ nodes: 1 }, async (cluster, context) =>
    checkReadersOutlastBuild(context, cluster, await releasedClientModule(LAST_RELEASE)),
  ),
);
