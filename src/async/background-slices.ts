import type { EventLoop } from './event-loop.ts';
import type { TimeSlices } from './time-slicer.ts';

/** A command passes through a node's event loop several times, and can meet a slice each time. */
const SLICE_MS = 0.5;
/** Replicas do the same work at the same time, and may share cores with each other and their clients. */
const REST_MS = 4;

/** Time slices that requests hardly notice, for one piece of work. It takes about ten times as long. */
export class BackgroundSlices implements TimeSlices {
  private readonly loop: Pick<EventLoop, 'nowMs' | 'after'>;
  private readonly urgent: () => TimeSlices | undefined;
  private sinceMs: number | undefined;

  /** `urgent` returns the slices to use instead, while something waits for the work or is about to. */
  constructor(loop: Pick<EventLoop, 'nowMs' | 'after'>, urgent: () => TimeSlices | undefined) {
    this.loop = loop;
    this.urgent = urgent;
  }

  get isDue(): boolean {
    const urgent = this.urgent();
    if (urgent !== undefined) return urgent.isDue;
    const nowMs = this.loop.nowMs();
    this.sinceMs ??= nowMs;
    return nowMs - this.sinceMs >= SLICE_MS;
  }

  async next(): Promise<void> {
    await (this.urgent()?.next() ?? new Promise<void>((resolve) => this.loop.after(REST_MS, resolve)));
    this.sinceMs = this.loop.nowMs();
  }
}
