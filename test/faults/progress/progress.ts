import { type Event, FlotillaError } from '../../../src/client/index.ts';
import { until } from '../../support/until.ts';
import { settled } from '../mixed/settled.ts';
import type { History } from './history.ts';

/** How soon each load must continue while a majority is healthy. */
export const PROGRESS_MS = 30_000;
/** The longest pause between two steps of a load. Waiting is free, but steps cost CPU time. */
const PAUSE_MS = 6000;
/** The same if a step is needed, which is about as long as one takes. */
export const HURRY_MS = 20;

/** Paces the loads, and tracks when each last got work done. An unexpected error is left unhandled to end the run. */
export class Progress {
  private readonly history: History;
  /** For each load, when the newest work that it has finished began. */
  private readonly begunMs = new Map<string, number>();
  private readonly required: string[] = [];
  private readonly loops: Promise<void>[] = [];
  private readonly pausing = new Set<() => void>();
  private hurries = 0;
  private isStopped = false;

  constructor(history: History) {
    this.history = history;
  }

  /** Adds a load that must progress. Returns the function that reports finished work by the time of its start. */
  track(load: string): (begunMs: number) => void {
    this.required.push(load);
    return (begunMs) => this.finished(load, begunMs);
  }

  /** Repeats a step that must progress. It returns false if it got nothing done. */
  demand(load: string, step: () => Promise<unknown>): void {
    this.required.push(load);
    this.repeat(load, step);
  }

  /** Repeats a step that must progress only under the faults that name its load. */
  repeat(load: string, step: () => Promise<unknown>): void {
    const loop = async (): Promise<void> => {
      while (!this.isStopped) {
        const { hurries } = this;
        const begunMs = Date.now();
        try {
          if ((await settled(load, step())) !== false) this.finished(load, begunMs);
        } catch (error) {
          this.tolerate(load, error);
        }
        if (hurries === this.hurries) await this.pause();
      }
    };
    this.loops.push(loop());
  }

  /** Makes every load begin another step now, or when its current one ends. */
  hurry(): void {
    this.hurries++;
    for (const resume of this.pausing) setTimeout(resume, Math.random() * HURRY_MS);
  }

  /** Rethrows an error that no outage explains. */
  tolerate(load: string, error: unknown): void {
    this.history.add({ load, error: String(error), code: error instanceof FlotillaError && error.code });
    if (!(error instanceof FlotillaError && (error.retryable || error.uncertain || error.code === 'DELIVERY_EXPIRED')))
      throw error;
  }

  /** Waits until each load has finished work that began after this call. */
  async require(loads = this.required): Promise<void> {
    const sinceMs = Date.now();
    this.hurry();
    const stuck = (): string[] => loads.filter((load) => (this.begunMs.get(load) ?? 0) <= sinceMs);
    const state = (): string => `no progress: ${stuck().join(', ')}`;
    await until('every load has progressed', () => stuck().length === 0, { timeoutMs: PROGRESS_MS, state });
  }

  async stop(): Promise<void> {
    this.isStopped = true;
    await Promise.all(this.loops);
  }

  private finished(load: string, begunMs: number): void {
    this.begunMs.set(load, Math.max(begunMs, this.begunMs.get(load) ?? 0));
  }

  private pause(): Promise<void> {
    return new Promise((resolve) => {
      const resume = (): void => {
        this.pausing.delete(resume);
        resolve();
      };
      this.pausing.add(resume);
      setTimeout(resume, Math.random() * PAUSE_MS);
    });
  }
}

/** The metadata from which a consumer learns when its work began. Timestamps follow the nodes' clocks, which jump. */
export function sentNow(): Record<string, string> {
  return { sent: String(Date.now()) };
}

export function sentMsOf(event: Event): number {
  return Number(event.metadata.get('sent') ?? 0);
}
