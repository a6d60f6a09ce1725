import { FlotillaError } from '../../../src/base/index.ts';

/** Tracks the jobs that a stream has accepted, and the calls that may have ended them. */
export class AcceptedJobs {
  private readonly namespaces = new Map<number, string>();
  /** By counter, the number of calls that have ended a job or whose outcome is unknown. */
  private readonly endings = new Map<number, number>();

  add(firstCounter: number, namespaces: readonly string[]): void {
    for (const [at, namespace] of namespaces.entries()) this.namespaces.set(firstCounter + at, namespace);
  }

  /** The jobs that nobody has acknowledged, cancelled, dropped, erased or confirmed as lost. */
  get open(): number[] {
    return [...this.namespaces.keys()].filter((counter) => !this.endings.get(counter));
  }

  in(namespace?: string): number[] {
    return [...this.namespaces].flatMap(([counter, own]) => (own === (namespace ?? own) ? [counter] : []));
  }

  end(counters: readonly number[], step = 1): void {
    for (const counter of counters) this.endings.set(counter, (this.endings.get(counter) ?? 0) + step);
  }

  /** A call that is refused ends nothing. */
  endBy<Result>(counters: readonly number[], call: Promise<Result>): Promise<Result> {
    this.end(counters);
    return call.catch((error: unknown) => {
      if (error instanceof FlotillaError && error.code !== 'OUTCOME_UNKNOWN') this.end(counters, -1);
      throw error;
    });
  }
}
