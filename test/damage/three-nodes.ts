import assert from 'node:assert/strict';
import { cpSync, existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { FlotillaClient } from '../../src/client/index.ts';
import { proto } from '../../src/codecs/index.ts';
import { verifyNode } from '../../src/offline/index.ts';
import { Cluster } from '../support/processes/cluster.ts';
import type { ClusterNode } from '../support/processes/cluster-node.ts';
import { until } from '../support/until.ts';
import type { DamageCase } from './cases.ts';
import { instanceOf, segmentNamed, segmentsOf } from './node-folder.ts';
import { MORE_THAN_A_SEGMENT, ProducedEvents } from './producing.ts';
import { ReadChecker, WrongResultError } from './read-checker.ts';
import { checkpointIsScrubbed } from './scrubbed-checkpoint.ts';
import type { Outcome, Table } from './table.ts';

export const ARGS = [
  '--election-timeout',
  '500ms',
  '--heartbeat-interval',
  '50ms',
  '--segment-bytes',
  '1MiB',
  '--max-cache-memory',
  '1MiB',
];
const EVENTS_AT_FIRST = 500;
const EVENTS_BETWEEN = 20;

/**
 * For each case, stops, corrupts and restarts one of three nodes, rotating between them. No node may ever return a
 * wrong event or omit an acknowledged one. The corrupted node must become a voter again automatically, be able to lead,
 * and pass verification when it is next stopped.
 */
export async function damageOneOfThree(cases: readonly DamageCase[], table: Table): Promise<void> {
  let round: Round | undefined;
  for (const [number, one] of cases.entries()) {
    const beginMs = performance.now();
    try {
      round ??= await Round.begin();
      const outcome = await round.run(one, number);
      table.add({ name: one.name, outcome, note: '', durationMs: performance.now() - beginMs });
    } catch (error) {
      const reason = error instanceof Error ? error.message : String(error);
      const note = `${reason}\ndata and logs are in ${round?.path}`;
      table.add({ name: one.name, outcome: 'FAILED', note, durationMs: performance.now() - beginMs });
      await round?.abandon();
      round = undefined;
    }
  }
  await round?.end();
}

/** Returns how a node handled the corruption, according to its log. */
export function outcomeIn(log: string): Outcome {
  if (log.includes('rejoining the cluster')) return 'resynced from peers';
  if (log.includes('was quarantined')) return 'replaced the replica';
  return log.includes('was rebuilt') ? 'rebuilt a segment' : 'started normally';
}

export async function caughtUp(cluster: Cluster): Promise<void> {
  await until('all nodes have caught up', async () => {
    const rows = await Promise.all(cluster.nodes.map((node) => node.status()));
    const ends = new Set(rows.flatMap((row) => [row?.commitIndex, row?.lastIndex]));
    return ends.size === 1 && !ends.has(undefined);
  });
}

class Round {
  private readonly cluster: Cluster;
  private readonly client: FlotillaClient;
  private readonly produced: ProducedEvents;

  private constructor(cluster: Cluster) {
    this.cluster = cluster;
    this.client = new FlotillaClient({
      hosts: cluster.nodes.map(({ address }) => address),
      timeoutMs: 60_000,
    });
    this.produced = new ProducedEvents(this.client);
  }

  static async begin(): Promise<Round> {
    const round = new Round(await Cluster.plan({ nodes: 3, args: ARGS }));
    await round.cluster.start();
    await round.produced.produce(EVENTS_AT_FIRST);
    await round.produced.trim();
    return round;
  }

  get path(): string {
    return join(this.cluster.dataDir, '..');
  }

  async run(one: DamageCase, number: number): Promise<Outcome> {
    const node = this.cluster.node(1 + (number % 3));
    const folder = join(this.cluster.dataDir, `node-${node.actor}`);
    const older = join(this.path, `older-${node.actor}`);
    await this.produced.trimIfLarge();
    await this.prepare(one, node, older);
    await node.kill(number % 2 === 0 ? 'SIGTERM' : 'SIGKILL');
    await this.requireIntact(node);
    const fresh = join(this.path, `fresh-${node.actor}`);
    cpSync(folder, fresh, { recursive: true });
    const applied = one.apply(folder, older);
    rmSync(older, { recursive: true, force: true });
    cpSync(fresh, older, { recursive: true });
    rmSync(fresh, { recursive: true });
    await this.produced.produce(EVENTS_BETWEEN);
    const logBegin = readFileSync(node.logPath).length;
    node.start();
    await this.requireRecovered(node);
    await checkpointIsScrubbed(folder);
    if (applied !== 'damaged') return 'skipped';
    return outcomeIn(readFileSync(node.logPath, 'utf8').slice(logBegin));
  }

  /** Stops the cluster and verifies every node. */
  async end(): Promise<void> {
    await this.client.close();
    for (const node of this.cluster.nodes) {
      await node.kill('SIGTERM');
      await this.requireIntact(node);
    }
    await this.cluster.close();
  }

  /** Stops the cluster and keeps its data for debugging. */
  async abandon(): Promise<void> {
    await Promise.all(this.cluster.nodes.map((node) => node.kill('SIGKILL')));
    await this.client.close();
  }

  private async prepare(one: DamageCase, node: ClusterNode, older: string): Promise<void> {
    const folder = join(this.cluster.dataDir, `node-${node.actor}`);
    const isOf = (copy: string): boolean => existsSync(copy) && instanceOf(copy) === instanceOf(folder);
    // The segment that was open in the older copy must still exist, and be sealed by now.
    const wasOpen = isOf(older) ? segmentsOf(older).begun.at(-1) : undefined;
    const { begun } = segmentsOf(folder);
    const fits = wasOpen !== undefined && begun.includes(wasOpen) && wasOpen !== begun.at(-1);
    if (one.needsOlder && !fits) {
      await this.restart(node, () => {
        rmSync(older, { recursive: true, force: true });
        cpSync(folder, older, { recursive: true });
      });
      await this.produced.produce(MORE_THAN_A_SEGMENT);
    }
    if (one.needsTables) {
      await this.produced.produce(EVENTS_BETWEEN);
      await caughtUp(this.cluster);
      await this.restart(node, () => undefined);
      await this.produced.produce(EVENTS_BETWEEN);
    }
    await caughtUp(this.cluster);
    const { needsSegment } = one;
    for (let attempt = 0; needsSegment !== undefined && segmentNamed(folder, needsSegment) === undefined; attempt++) {
      assert.ok(attempt < 40, `no segment reached state ${needsSegment}`);
      await this.produced.produce(EVENTS_BETWEEN);
      await caughtUp(this.cluster);
    }
  }

  private async restart(node: ClusterNode, meanwhile: () => void): Promise<void> {
    await node.kill('SIGTERM');
    meanwhile();
    node.start();
    await this.cluster.ready();
  }

  private async requireIntact(node: ClusterNode): Promise<void> {
    const { damages } = await verifyNode({ dataDir: this.cluster.dataDir, actor: node.actor }, () => undefined);
    if (damages.length > 0)
      throw new WrongResultError(`node ${node.actor} failed verification after stopping: ${JSON.stringify(damages)}`);
  }

  private async requireRecovered(node: ClusterNode): Promise<void> {
    const watching = new AbortController();
    const watched = this.watch(node, watching.signal).then(
      () => undefined,
      (error: unknown) => error,
    );
    try {
      await until(`node ${node.actor} is a voter again`, () => this.votes(node), { state: () => this.cluster.logs() });
    } finally {
      watching.abort();
    }
    const wrong = await watched;
    if (wrong !== undefined) throw wrong;
    await caughtUp(this.cluster);
    await this.requireCorrectReads(node, [node]);
    await until(
      `node ${node.actor} becomes leader`,
      async () => {
        if ((await node.status())?.role === proto.NodeRole.LEADER) return true;
        await this.client.transferLeadership(node.actor).catch(() => undefined);
        return false;
      },
      { state: () => this.cluster.logs() },
    );
    await this.produced.produce(EVENTS_BETWEEN);
    await caughtUp(this.cluster);
    await this.requireCorrectReads(node, this.cluster.nodes);
  }

  private async votes(node: ClusterNode): Promise<boolean> {
    assert.ok(node.running, `node ${node.actor} exited unexpectedly\n${node.lastLogLines()}`);
    const { role, quarantinedReplicas = [] } = (await node.status()) ?? {};
    const isVoter = role === proto.NodeRole.LEADER || role === proto.NodeRole.FOLLOWER;
    return isVoter && quarantinedReplicas.length === 0 && (await node.readiness())?.status === 200;
  }

  /** Checks continuously during startup that every successful confirmed read returns all acknowledged events. */
  private async watch(node: ClusterNode, signal: AbortSignal): Promise<void> {
    const questions = new ReadChecker(node.address, proto.Consistency.CONFIRMED);
    const { known } = this.produced;
    while (!signal.aborted) {
      await questions.forwards(known, { orRefused: true });
      await new Promise((resolve) => setTimeout(resolve, 20));
    }
  }

  private async requireCorrectReads(damaged: ClusterNode, asked: readonly ClusterNode[]): Promise<void> {
    const { known } = this.produced;
    for (const node of asked) {
      const questions = new ReadChecker(node.address, proto.Consistency.LOCAL);
      const failures =
        node === damaged ? (await questions.all(known)).messages : [(await questions.forwards(known))?.message];
      const failure = failures.find((message) => message !== undefined);
      if (failure !== undefined)
        throw new WrongResultError(`node ${node.actor} rejected a read of data that its peers have: ${failure}`);
    }
    const spread = known.filter((_, at) => at % 40 === 0);
    const refused = await new ReadChecker(damaged.address, proto.Consistency.LOCAL).byId(spread);
    if (refused.length > 0)
      throw new WrongResultError(`node ${damaged.actor} failed to get ${refused.length} events by id`);
  }
}
