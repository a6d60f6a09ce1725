import type { Cluster } from '../harness/cluster.ts';
import { sum } from '../harness/figures.ts';
import type { Counter, Report, Source, Tally } from './counter.ts';
import { Preload, type Process } from './preload.ts';
import { SourceFiles } from './source-files.ts';

const TITLES = { bytes: 'Bytes allocated', calls: 'Function calls' };

const totalOf = ({ sites }: Report): number => sum(sites.map(({ amount }) => amount));

/** Counts allocated bytes, or function calls and promises, on the main threads. The busiest node is the leader. */
export class WorkCounter extends Preload<Report> implements Counter {
  private readonly kind: keyof typeof TITLES;
  private readonly files = new SourceFiles();

  constructor(kind: keyof typeof TITLES) {
    super('./count-work.cjs', { BENCH_COUNTS: kind });
    this.kind = kind;
  }

  async count({ nodes }: Cluster, clients: readonly Process[], run: () => Promise<number>): Promise<Tally> {
    const processes = [...nodes, ...clients];
    await this.signal(processes);
    const requests = await run();
    const all = await this.signal(processes);
    const byWork = all.slice(0, nodes.length).sort((one, other) => totalOf(other) - totalOf(one));
    const leader = byWork.slice(0, 1);
    const figuresOf = (title: string, amountOf: (report: Report) => number) => ({
      [`${title}, leader`]: sum(leader.map(amountOf)) / requests,
      [`${title}, all`]: sum(all.map(amountOf)) / requests,
    });
    const title = TITLES[this.kind];
    return {
      figures: {
        ...figuresOf(title, totalOf),
        ...(this.kind === 'calls' && figuresOf('Promises', ({ promises }) => promises)),
      },
      sources: {
        [`${title} on the leader`]: this.sourcesOf(leader, requests),
        [`${title} on the followers`]: this.sourcesOf(byWork.slice(1), requests),
        [`${title} in the clients`]: this.sourcesOf(all.slice(nodes.length), requests),
      },
    };
  }

  private sourcesOf(reports: readonly Report[], requests: number): Source[] {
    const amounts = new Map<string, number>();
    for (const site of reports.flatMap(({ sites }) => sites).filter(({ amount }) => amount > 0)) {
      const name = `${this.files.fileOf(site)} ${site.name || '(anonymous)'}`.trim();
      amounts.set(name, (amounts.get(name) ?? 0) + site.amount / requests);
    }
    return [...amounts].map(([name, amount]) => ({ name, amount })).sort((one, other) => other.amount - one.amount);
  }
}
