import assert from 'node:assert/strict';
import { test } from 'node:test';
import { endlessCalls, everyCall, outcomesOf } from '../../support/clients/every-call.ts';
import { withCluster } from '../../support/processes/cluster.ts';
import { commandOf } from '../../support/processes/command-process.ts';
import { DEADLINE_MS } from '../../support/until.ts';
import { releaseBuild } from './release-build.ts';

/** The first has sessions, and the second has neither sessions nor versions in its member list. */
const RELEASES = { '0.8.0': '38104ce', '0.1.0b': 'ad8c9e0' };

for (const [release, commit] of Object.entries(RELEASES))
  test(
    `every call to a node of ${release} is refused, and changes nothing`,
    withCluster({ nodes: 1 }, async (cluster) => {
      const node = cluster.node(1);
      node.program = [commandOf(await releaseBuild(commit))];
      node.start();
      await cluster.ready();
      const client = cluster.client();
      const calls = { ...everyCall(client), ...endlessCalls(client, AbortSignal.timeout(DEADLINE_MS)) };
      const outcomes = await outcomesOf(calls, DEADLINE_MS);
      assert.deepEqual(
        outcomes.filter(([, outcome]) => outcome !== 'UPGRADE_NEEDED'),
        [],
      );
      await assert.rejects(client.get('1.1'), { message: /before 0\.9\.0.*upgrade every node/ });
      assert.deepEqual(await node.dump(), []);
    }),
  );
