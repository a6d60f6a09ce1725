/** Runs a mixed workload through repeated leader failures. Set LEADER_FAULTS=200 for a longer run. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { FlotillaError } from '../../../src/base/index.ts';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { proto } from '../../../src/codecs/index.ts';
import { RecordedProducers } from '../../support/clients/recorded-producers.ts';
import { type Cluster, withReadyCluster } from '../../support/processes/cluster.ts';
import type { DumpedEvent } from '../../support/processes/cluster-node.ts';
import { scaled } from '../../support/scale.ts';
import { until } from '../../support/until.ts';

const FAULTS = Number(process.env['LEADER_FAULTS'] ?? scaled(3, 30));
const PERIOD_MS = 100;
const ARGS = ['--election-timeout', '400ms', '--heartbeat-interval', '50ms'];

/** Kills, pauses or isolates the leader until another node is elected. */
async function loseLeader(cluster: Cluster, round: number): Promise<void> {
  const leader = await cluster.leader();
  if (round % 3 === 0) await leader.kill();
  else if (round % 3 === 1) leader.pause();
  else cluster.network.isolate(leader.actor);
  const others = cluster.nodes.filter((node) => node !== leader);
  await until('another node leads', async () => {
    const rows = await Promise.all(others.map((node) => node.status()));
    return rows.some((row) => row?.role === proto.NodeRole.LEADER);
  });
  leader.resume();
  cluster.network.heal();
  await cluster.start();
}

/** Makes the clients race for one seat after another. Returns the event id of each winner. */
async function race(clients: readonly FlotillaClient[], signal: AbortSignal): Promise<string[]> {
  const winners: string[] = [];
  for (; !signal.aborted; await sleep(PERIOD_MS)) {
    const namespace = `/seats/${winners.length}`;
    const outcomes = await Promise.allSettled(
      clients.map((client) => client.append([{ namespace }], { expectNone: namespace })),
    );
    const won = outcomes.flatMap((outcome) => (outcome.status === 'fulfilled' ? outcome.value.id : []));
    assert.equal(won.length, 1, `${namespace} has one winner`);
    for (const outcome of outcomes)
      if (outcome.status === 'rejected') assert.match(outcome.reason.message, new RegExp(won.join()));
    winners.push(...won);
  }
  return winners;
}

/** Runs a consumer that responds to most events, parks some and retries some. */
async function work(client: FlotillaClient, signal: AbortSignal): Promise<void> {
  const group = client.group('work', {
    glob: ['/event', '/seats/*'],
    ackTimeoutMs: 3000,
    backoffMs: 10,
    backoffMaxMs: 100,
  });
  await group.run(
    async (delivery) => {
      const drawn = Math.random();
      if (drawn < 0.1) await delivery.retry();
      else if (drawn < 0.2) await delivery.park('by chance');
      else await delivery.respond([{ namespace: '/answers' }]);
    },
    { signal, onFailure: (error) => assert.ok(error instanceof FlotillaError, String(error)) },
  );
}

async function follow(client: FlotillaClient): Promise<string[]> {
  const ids: string[] = [];
  for await (const { id, namespace } of client.tail()) if (ids.push(id) > 0 && namespace === '/end') break;
  return ids;
}

const idsOf = (events: readonly DumpedEvent[], pattern: RegExp): string[] =>
  events.filter(({ namespace }) => pattern.test(namespace)).map(({ id }) => id);

test(
  `producers, conditions, a consumer group and a tail stay correct through ${FAULTS} leader failures`,
  withReadyCluster({ proxies: true, args: ARGS }, async (cluster, context) => {
    const client = cluster.client({ timeoutMs: 60_000 });
    const clients = [client, cluster.client({ timeoutMs: 60_000, followLeader: false })];
    const [racing, working] = [new AbortController(), new AbortController()];
    const producers = new RecordedProducers(async (event) => sleep(PERIOD_MS, await client.produce(event)), {
      workers: 2,
    });
    const raced = race(clients, racing.signal);
    const harm = async (): Promise<void> => {
      for (let round = 0; round < FAULTS; round++) {
        await producers.progress(4);
        await loseLeader(cluster, round);
      }
      racing.abort();
      await Promise.all([producers.stop(), raced]);
      await until('the group has caught up', async () => (await client.group('work').info()).lag === 0, {
        timeoutMs: 300_000,
      });
      working.abort();
      await client.produce({ namespace: '/end' });
    };
    const members = clients.map((each) => work(each, working.signal));
    const [winners, tailed] = await Promise.all([raced, follow(client), harm(), ...members]);

    const dump = await cluster.equalDumps();
    producers.verifyOwn(dump);
    assert.deepEqual(idsOf(dump, /^\/seats/), winners);
    assert.deepEqual(tailed, idsOf(dump, /./));
    const settled: string[] = [];
    for await (const { parentId = '' } of client.read({ glob: ['/answers', '/$parked/**'] })) settled.push(parentId);
    assert.deepEqual(settled.toSorted(), idsOf(dump, /^\/(event|seats)/), 'each event has one response or parked copy');
    const ordered = new Set(idsOf(dump, /^\/event/));
    assert.deepEqual(
      settled.filter((id) => ordered.has(id)),
      [...ordered],
      'a namespace keeps its order',
    );
    const { acknowledged, parked } = await client.group('work').info();
    assert.equal(acknowledged + parked, settled.length);
    context.diagnostic(`${ordered.size} events, ${winners.length} races, ${acknowledged} responses, ${parked} parked`);
  }),
);
