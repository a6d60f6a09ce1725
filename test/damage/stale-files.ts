import assert from 'node:assert/strict';
import { cpSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { FlotillaError, messageOf } from '../../src/base/index.ts';
import { proto } from '../../src/codecs/index.ts';
import { verifyNode } from '../../src/offline/index.ts';
import { Cluster } from '../support/processes/cluster.ts';
import type { ClusterNode } from '../support/processes/cluster-node.ts';
import { until } from '../support/until.ts';
import { ReadChecker, WrongResultError } from './read-checker.ts';
import type { StaleCase } from './stale-cases.ts';
import { makeStaleSample, type StaleSample } from './stale-sample.ts';
import type { Outcome, Table } from './table.ts';
import { ARGS, outcomeIn } from './three-nodes.ts';

/**
 * Each case starts from the same killed cluster, with one stale file on node 1. No node may omit an acknowledged event
 * from a confirmed read. With three nodes, node 1 must also become a voter again.
 */
export async function restoreStaleFiles(nodes: 1 | 3, cases: readonly StaleCase[], table: Table): Promise<void> {
  if (cases.length === 0) return;
  const cluster = await Cluster.plan({ nodes, args: ARGS });
  try {
    const sample = await makeStaleSample(cluster, cluster.node(1), cluster.nodes[2]);
    for (const one of cases) {
      const beginMs = performance.now();
      const result = await new StaleTrial(cluster, sample).run(one);
      table.add({ name: one.name, ...result, durationMs: performance.now() - beginMs });
    }
  } finally {
    await cluster.close();
  }
}

class StaleTrial {
  private readonly cluster: Cluster;
  private readonly sample: StaleSample;
  private readonly victim: ClusterNode;
  private readonly folder: string;

  constructor(cluster: Cluster, sample: StaleSample) {
    this.cluster = cluster;
    this.sample = sample;
    this.victim = cluster.node(1);
    this.folder = join(cluster.dataDir, 'node-1');
  }

  async run(one: StaleCase): Promise<{ outcome: Outcome; note: string }> {
    const { cluster, sample } = this;
    const isAlone = cluster.nodes.length === 1;
    if (isAlone && one.needsPeers) return { outcome: 'skipped', note: 'only peers can detect it' };
    rmSync(cluster.dataDir, { recursive: true });
    cpSync(sample.dataDir, cluster.dataDir, { recursive: true });
    for (const { logPath } of cluster.nodes) writeFileSync(logPath, '');
    const applied = one.apply(this.folder, sample.copies);
    if (applied !== 'damaged') return { outcome: 'skipped', note: applied };
    try {
      return { outcome: await (isAlone ? this.startAlone() : this.startWithPeers()), note: '' };
    } catch (error) {
      return { outcome: 'FAILED', note: `${messageOf(error)}\ndata and logs are in ${this.keep(one)}` };
    } finally {
      await Promise.all(cluster.running.map((node) => node.kill('SIGKILL')));
    }
  }

  /** Saves the data as it was before the nodes started, and their logs. */
  private keep(one: StaleCase): string {
    const kept = join(tmpdir(), `flotilla-damaged-${process.pid}`, one.name.replaceAll(/\W+/g, '-'));
    mkdirSync(kept, { recursive: true });
    cpSync(this.sample.dataDir, kept, { recursive: true });
    one.apply(join(kept, 'node-1'), this.sample.copies);
    for (const { actor, logPath } of this.cluster.nodes) cpSync(logPath, join(kept, `node-${actor}.log`));
    return kept;
  }

  private get log(): string {
    return readFileSync(this.victim.logPath, 'utf8');
  }

  private async startWithPeers(): Promise<Outcome> {
    const { cluster, victim, sample } = this;
    // Node 2 has the only other copy of the last events, and stays down for now.
    const lagging = cluster.node(3);
    for (const node of [victim, lagging]) node.start();
    await until('node 1 serves every stream or has noticed the stale file', async () => {
      assert.ok(victim.running, `node 1 exited\n${victim.lastLogLines()}`);
      const hasNoticed = outcomeIn(this.log) !== 'started normally';
      return (await this.refusalsOf(victim)).length === 0 || hasNoticed;
    });
    await cluster.start();
    const client = cluster.client();
    try {
      for (const stream of sample.known.keys())
        await until(`all replicas of ${stream} are voters`, async () => {
          const { replicas } = await client.forStream(stream).stream().catch(noReplicas);
          return replicas.filter(({ voter }) => voter).length === 3;
        });
      assert.ok(!(await client.streams()).some(({ name }) => name === 'deleted'), 'a deleted stream has returned');
    } finally {
      await client.close();
    }
    for (const node of cluster.nodes)
      await until(`node ${node.actor} serves every stream`, async () => (await this.refusalsOf(node)).length === 0, {
        state: () => cluster.logs(),
      });
    await this.requireRightIndex();
    await victim.kill('SIGTERM');
    const damages = await this.damages();
    if (damages.length > 0) throw new WrongResultError(`node 1 failed verification: ${JSON.stringify(damages)}`);
    return outcomeIn(this.log);
  }

  private async startAlone(): Promise<Outcome> {
    const { victim } = this;
    const damages = await this.damages();
    victim.start();
    let refusals: FlotillaError[] = [];
    await until('the node serves or rejects every stream, or exits', async () => {
      refusals = await this.refusalsOf(victim);
      return !victim.running || refusals.every(({ code }) => code === 'DATA_LOSS');
    });
    if (refusals.length === 0) {
      await this.requireRightIndex();
      return 'served correct data';
    }
    const outcome = victim.running ? 'rejected some reads' : 'refused to start';
    if (!this.log.includes(this.folder)) throw new WrongResultError(`the node ${outcome}, but its log names no file`);
    if (damages.length === 0)
      throw new WrongResultError(`the node ${outcome}, but flotilla verify found no corruption`);
    return outcome;
  }

  /** Reads every stream. Throws if a read is wrong or incomplete, and returns the errors of the rejected ones. */
  private async refusalsOf({ address }: ClusterNode): Promise<FlotillaError[]> {
    const failures = await Promise.all(
      [...this.sample.known].map(async ([stream, known]) => {
        const questions = new ReadChecker(address, proto.Consistency.CONFIRMED, stream);
        const failure = await questions.forwards(known, { orRefused: true });
        if (failure?.code === 'NOT_FOUND') throw new WrongResultError(`${address}: stream ${stream} is lost`);
        return failure ?? [];
      }),
    );
    return failures.flat();
  }

  /** Filtered reads and namespace listings use the index. */
  private async requireRightIndex(): Promise<void> {
    const questions = new ReadChecker(this.victim.address, proto.Consistency.CONFIRMED);
    const [message] = (await questions.all(this.sample.known.get('default') ?? assert.fail())).messages;
    if (message !== undefined) throw new WrongResultError(`node 1 rejected a read: ${message}`);
  }

  private async damages(): Promise<readonly unknown[]> {
    return (await verifyNode({ dataDir: this.cluster.dataDir, actor: 1 }, () => undefined)).damages;
  }
}

function noReplicas(error: unknown): { replicas: [] } {
  if (error instanceof FlotillaError && error.retryable) return { replicas: [] };
  throw error;
}
