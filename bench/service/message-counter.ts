import assert from 'node:assert/strict';
import type { Cluster } from '../harness/cluster.ts';
import { sum } from '../harness/figures.ts';
import type { Counter, Tally } from './counter.ts';
import { Preload, type Process } from './preload.ts';

type Report = Readonly<Record<'messages' | 'calls', number>>;
type Totals = Report & Readonly<Record<'entries' | 'syncs', number>>;

/** Counts the messages and gRPC calls of all processes, and the log entries and synced writes of the first node. */
export class MessageCounter extends Preload<Report> implements Counter {
  constructor() {
    super('./count-messages.cjs');
  }

  async count(cluster: Cluster, clients: readonly Process[], run: () => Promise<number>): Promise<Tally> {
    const before = await this.totals(cluster, clients);
    const requests = await run();
    const after = await this.totals(cluster, clients);
    const each = (name: keyof Totals): number => (after[name] - before[name]) / requests;
    const figures = {
      Messages: each('messages'),
      'New gRPC calls': each('calls'),
      'Log entries': each('entries'),
      'Synced writes per node': each('syncs'),
    };
    return { figures, sources: {} };
  }

  private async totals({ nodes }: Cluster, clients: readonly Process[]): Promise<Totals> {
    const reports = await this.signal([...nodes, ...clients]);
    const metrics = (await nodes[0]?.metrics()) ?? '';
    return {
      messages: sum(reports.map(({ messages }) => messages)),
      calls: sum(reports.map(({ calls }) => calls)),
      entries: sampleOf(metrics, 'flotilla_raft_commit_index{stream="default"}'),
      syncs: sampleOf(metrics, 'flotilla_persist_duration_seconds_count'),
    };
  }
}

function sampleOf(metrics: string, name: string): number {
  const line = metrics.split('\n').find((each) => each.startsWith(name));
  assert.ok(line !== undefined, `the node has no metric ${name}`);
  return Number(line.split(' ').at(-1));
}
