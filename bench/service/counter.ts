import assert from 'node:assert/strict';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import type { Cluster } from '../harness/cluster.js';
import { sum } from '../harness/figures.js';

export const COUNTED = ['messages', 'calls', 'entries', 'syncs'] as const;
type Counts = Record<(typeof COUNTED)[number], number>;

const PRELOAD = fileURLToPath(new URL('./count-messages.cjs', import.meta.url));
const REPORT_TIMEOUT_MS = 60_000;

/** Counts the work of the nodes and clients that were started with `env`. */
export class Counter implements Disposable {
  private readonly directory = mkdtempSync(join(tmpdir(), 'flotilla-bench-counts-'));
  private readonly remove = (): void => rmSync(this.directory, { recursive: true, force: true });
  readonly env = { ...process.env };

  constructor() {
    this.env['BENCH_COUNTS_DIRECTORY'] = this.directory;
    this.env['NODE_OPTIONS'] = `${this.env['NODE_OPTIONS'] ?? ''} --require ${JSON.stringify(PRELOAD)}`;
    process.once('exit', this.remove);
  }

  /** The messages and calls of all processes so far, and the log entries and synced writes of the first node. */
  async read({ nodes }: Cluster, clients: readonly { readonly pid: number }[]): Promise<Counts> {
    const reports = await Promise.all([...nodes, ...clients].map(({ pid }) => this.reportOf(pid)));
    const metrics = (await nodes[0]?.metrics()) ?? '';
    return {
      messages: sum(reports.map(({ messages }) => messages)),
      calls: sum(reports.map(({ calls }) => calls)),
      entries: sampleOf(metrics, 'flotilla_raft_commit_index{stream="default"}'),
      syncs: sampleOf(metrics, 'flotilla_persist_duration_seconds_count'),
    };
  }

  [Symbol.dispose](): void {
    process.off('exit', this.remove);
    this.remove();
  }

  private async reportOf(pid: number): Promise<Pick<Counts, 'messages' | 'calls'>> {
    const file = join(this.directory, String(pid));
    rmSync(file, { force: true });
    process.kill(pid, 'SIGUSR2');
    const timeout = AbortSignal.timeout(REPORT_TIMEOUT_MS);
    while (!existsSync(file)) {
      assert.ok(!timeout.aborted, `process ${pid} did not report its counts`);
      await sleep(5);
    }
    return JSON.parse(readFileSync(file, 'utf8'));
  }
}

function sampleOf(metrics: string, name: string): number {
  const line = metrics.split('\n').find((each) => each.startsWith(name));
  assert.ok(line !== undefined, `the node has no metric ${name}`);
  return Number(line.split(' ').at(-1));
}
