import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { present, type Random, seededRandom } from '../../../src/base/index.ts';
import { ConsistentReader, NewestAcknowledged } from '../../support/clients/consistent-reader.ts';
import { RecordedProducers } from '../../support/clients/recorded-producers.ts';
import { type Cluster, withReadyCluster } from '../../support/processes/cluster.ts';
import type { ClusterNode } from '../../support/processes/cluster-node.ts';
import { scaled } from '../../support/scale.ts';

/** Set CHAOS_SECONDS to 60 or more to search for new bugs. CHAOS_SEED repeats the faults, but not their timing. */
const CHAOS_MS = Number(process.env['CHAOS_SECONDS'] ?? scaled(6, 120)) * 1000;
const SEED = Number(process.env['CHAOS_SEED'] ?? scaled(1, 1 + Math.floor(Math.random() * 2 ** 31)));
const WRITE_PERIOD_MS = 5;
/** The pause between faults is CALM_MS plus a random part of CALM_SPREAD_MS. */
const CALM_MS = 100;
const CALM_SPREAD_MS = 500;

test(
  'random network and process faults cause no lost writes or stale consistent reads, and the cluster recovers',
  withReadyCluster({ proxies: true }, async (cluster, context) => {
    context.diagnostic(`CHAOS_SEED=${SEED}`);
    const newest = new NewestAcknowledged();
    const producers = [
      produceThrough(cluster, newest, { name: 'one', workers: 4 }),
      produceThrough(cluster, newest, { name: 'other', workers: 4 }),
    ];
    for (const writing of producers) await writing.progress(20);
    const readers = cluster.nodes.map((node) => new ConsistentReader(node, newest));
    await Promise.all(readers.map((reader) => reader.waitForReads(2)));

    const faults = new Faults(cluster, seededRandom(SEED));
    for (const startedMs = performance.now(); performance.now() - startedMs < CHAOS_MS;) await faults.injectNext();
    await faults.end();
    await cluster.ready();
    for (const writing of producers) await writing.progress(20);
    await Promise.all(readers.map((reader) => reader.waitForReads(2)));

    for (const writing of producers) await writing.stop();
    const refusedReads = await Promise.all(readers.map((reader) => reader.stop()));
    report(context, faults, producers, readers, refusedReads);
    const dump = await cluster.equalDumps();
    for (const writing of producers) writing.verify(dump);
    for (const reader of readers) assert.deepEqual(reader.stale, []);
  }),
);

function produceThrough(
  cluster: Cluster,
  newest: NewestAcknowledged,
  options: { readonly name: string; readonly workers: number },
): RecordedProducers {
  const client = cluster.client();
  return new RecordedProducers(async (event) => {
    const receipt = await client.produce(event);
    newest.acknowledged(receipt.id);
    await sleep(WRITE_PERIOD_MS);
    return receipt;
  }, options);
}

/** Injects random faults one at a time. A killed or paused node is brought back automatically after a short delay. */
class Faults {
  readonly counts = new Map<string, number>();
  private readonly cluster: Cluster;
  private readonly random: Random;
  private readonly away = new Map<ClusterNode, Promise<void>>();

  constructor(cluster: Cluster, random: Random) {
    this.cluster = cluster;
    this.random = random;
  }

  async injectNext(): Promise<void> {
    const name = this.oneOf(FAULT_NAMES);
    this.counts.set(name, (this.counts.get(name) ?? 0) + 1);
    await FAULTS[name](this);
    await sleep(CALM_MS + this.random() * CALM_SPREAD_MS);
  }

  /** Heals the network and waits for the killed and paused nodes to return. */
  async end(): Promise<void> {
    this.cluster.network.heal();
    await Promise.all(this.away.values());
  }

  oneOf<Choice>(choices: readonly Choice[]): Choice {
    return present(choices[Math.floor(this.random() * choices.length)], 'there is at least one choice');
  }

  get network(): Cluster['network'] {
    return this.cluster.network;
  }

  get actor(): number {
    return this.oneOf(this.cluster.nodes).actor;
  }

  get link(): ReturnType<Cluster['network']['link']> {
    return this.oneOf(this.network.links);
  }

  /** Pauses or kills a random node for up to `awayMs`. */
  takeDownNode(
    leave: (node: ClusterNode) => Promise<unknown>,
    comeBack: (node: ClusterNode) => void,
    awayMs: number,
  ): void {
    const node = this.oneOf(this.cluster.nodes);
    if (this.away.has(node)) return;
    const absence = async (): Promise<void> => {
      await leave(node);
      await sleep(this.random() * awayMs);
      comeBack(node);
      this.away.delete(node);
    };
    this.away.set(node, absence());
  }
}

const FAULTS = {
  cutOneLink: async (faults: Faults) => faults.link.cut(faults.oneOf(['there', 'back'] as const)),
  silence: async (faults: Faults) => faults.network.silence(faults.actor),
  deafen: async (faults: Faults) => faults.network.deafen(faults.actor),
  isolate: async (faults: Faults) => faults.network.isolate(faults.actor),
  delay: async (faults: Faults) => faults.link.delay(faults.oneOf([5, 50, 300])),
  drip: async (faults: Faults) => faults.link.throttle(faults.oneOf([500, 5_000, 50_000])),
  reset: async (faults: Faults) => faults.link.reset(),
  heal: async (faults: Faults) => faults.network.heal(),
  healAgain: async (faults: Faults) => faults.network.heal(),
  pause: async (faults: Faults) => {
    faults.takeDownNode(
      async (node) => node.pause(),
      (node) => node.resume(),
      4000,
    );
  },
  kill: async (faults: Faults) => {
    faults.takeDownNode(
      (node) => node.kill('SIGKILL'),
      (node) => node.start(),
      1500,
    );
  },
  stop: async (faults: Faults) => {
    faults.takeDownNode(
      (node) => node.kill('SIGTERM'),
      (node) => node.start(),
      1500,
    );
  },
} as const satisfies Readonly<Record<string, (faults: Faults) => Promise<void>>>;

const FAULT_NAMES = Object.keys(FAULTS) as (keyof typeof FAULTS)[];

function report(
  context: TestContext,
  { counts }: Faults,
  producers: readonly RecordedProducers[],
  readers: readonly ConsistentReader[],
  refusedReads: readonly number[],
): void {
  context.diagnostic([...counts].map(([name, count]) => `${count} ${name}`).join(', '));
  for (const { acknowledged, refused, unknown } of producers)
    context.diagnostic(`${acknowledged.size} events acknowledged, ${refused.size} rejected, ${unknown.size} unknown`);
  context.diagnostic(
    `reads served ${readers.map(({ answered }) => answered).join(', ')}; rejected ${refusedReads.join(', ')}`,
  );
}
