import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { withReadyCluster } from '../../support/processes/cluster.ts';

const NAMES = 200;
const RIVALS = 4;

/** Tries to claim a name and returns whether it won. Exactly one rival must win, regardless of retries. */
async function claim(client: FlotillaClient, name: string, rival: number): Promise<boolean> {
  const namespace = `/users/${name}`;
  try {
    await client.append([{ namespace, data: String(rival) }], { expectNone: namespace });
    return true;
  } catch (error) {
    assert.ok(error instanceof Error && 'code' in error && error.code === 'CONDITION_FAILED', String(error));
    return false;
  }
}

test(
  'exactly one of several competing clients claims each name, even if the leader dies',
  withReadyCluster({}, async (cluster) => {
    const clients = Array.from({ length: RIVALS }, () => cluster.client());
    const leader = await cluster.leader();
    const names = Array.from({ length: NAMES }, (_, n) => `name-${n}`);
    const claims = names.flatMap((name, at) =>
      clients.map(async (client, rival) => {
        await client.produce({ namespace: `/noise/${at}/${rival}` });
        return { name, rival, won: await claim(client, name, rival) };
      }),
    );
    await claims[NAMES / 2];
    await leader.kill('SIGKILL');
    const results = await Promise.all(claims);
    const winners = new Map(results.filter(({ won }) => won).map(({ name, rival }) => [name, rival]));
    assert.equal(results.filter(({ won }) => won).length, NAMES);
    const stored = new Map<string, number>();
    for await (const event of cluster.client().read({ glob: '/users/*' })) {
      assert.ok(!stored.has(event.namespace), `${event.namespace} is duplicated`);
      stored.set(event.namespace, Number(event.text()));
    }
    for (const name of names) assert.equal(stored.get(`/users/${name}`), winners.get(name), name);
  }),
);
