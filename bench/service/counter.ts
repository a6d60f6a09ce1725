/** What the counters of work per request have in common. */
import type { Cluster } from '../harness/cluster.ts';
import type { Process } from './preload.ts';

export const COUNT_KINDS = ['messages', 'bytes', 'calls'] as const;
export type CountKind = (typeof COUNT_KINDS)[number];

export interface Source {
  readonly name: string;
  readonly amount: number;
}

/** Amounts per request, by title. Each list of sources starts with the largest. */
export interface Tally {
  readonly figures: Readonly<Record<string, number>>;
  readonly sources: Readonly<Record<string, readonly Source[]>>;
}

/** Counts the work of the nodes and clients that were started with `env`. */
export interface Counter extends Disposable {
  readonly env: NodeJS.ProcessEnv;
  /** `run` resolves with the number of its requests. */
  count(cluster: Cluster, clients: readonly Process[], run: () => Promise<number>): Promise<Tally>;
}

/** A function, and the bytes that it allocated or the number of its calls. V8 gives either its line or its offset. */
export interface Site {
  readonly url: string;
  readonly name: string;
  readonly line?: number;
  readonly offset?: number;
  readonly amount: number;
}

export interface Report {
  readonly sites: readonly Site[];
  readonly promises: number;
}
