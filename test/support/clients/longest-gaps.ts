import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { until } from '../until.ts';

const PERIOD_MS = 20;

/** Repeats several kinds of client call and measures the longest time that each kind went without a success. */
export class LongestGaps {
  private readonly connect: () => FlotillaClient;
  private readonly name: string;
  private readonly lastMs = new Map<string, number>();
  private readonly longestMs = new Map<string, number>();
  /** The start time of the last successful call of each kind. */
  private readonly begunMs = new Map<string, number>();
  private readonly working: Promise<void>[] = [];
  private stopping = false;
  private endTail: () => Promise<unknown> = () => Promise.resolve();

  /** `connect` creates one long-lived client, and a new one for each "single produce" call. */
  constructor(name: string, connect: () => FlotillaClient) {
    this.name = name;
    this.connect = connect;
  }

  async start(): Promise<void> {
    const client = this.connect();
    const event = { namespace: `/${this.name}`, data: 'an event' };
    const { id } = await client.produce(event);
    this.repeat('produce', () => client.produce(event));
    this.repeat('append', () => client.append([event, event]));
    this.repeat('get', () => client.get(id));
    this.repeat('status', () => client.status());
    this.repeat('stream', () => client.stream());
    this.repeat('consume', async () => {
      for await (const { counter } of client.read({ startAt: id, limit: 3 })) assert.ok(counter > 0);
    });
    this.repeat('single produce', async () => {
      const single = this.connect();
      await single.produce(event);
      await single.close();
    });
    const tail = client.tail({ startAfter: id });
    this.repeat('tail', () => tail.next(), 0);
    this.endTail = () => tail.return();
  }

  /** Resolves once a call of every kind that started after this point has succeeded. */
  async waitForProgress(): Promise<void> {
    const sinceMs = performance.now();
    await until('every kind of call succeeds', () => [...this.begunMs.values()].every((begunMs) => begunMs > sinceMs), {
      state: () => `${this.name}: ${JSON.stringify(this.longest)}`,
    });
  }

  /** Resets the measurements. */
  begin(): void {
    this.longestMs.clear();
    for (const kind of this.lastMs.keys()) this.lastMs.set(kind, performance.now());
  }

  /** The longest gap of each kind in milliseconds, including the current gap. */
  get longest(): Record<string, number> {
    const nowMs = performance.now();
    return Object.fromEntries(
      [...this.lastMs].map(([kind, lastMs]) => [
        kind,
        Math.round(Math.max(this.longestMs.get(kind) ?? 0, nowMs - lastMs)),
      ]),
    );
  }

  async stop(): Promise<void> {
    this.stopping = true;
    // The tail may be waiting for an event that will never be produced.
    await this.endTail();
    await Promise.all(this.working);
  }

  private repeat(kind: string, call: () => Promise<unknown>, pauseMs = PERIOD_MS): void {
    const work = async (): Promise<void> => {
      this.lastMs.set(kind, performance.now());
      this.begunMs.set(kind, 0);
      while (!this.stopping) {
        const begunMs = performance.now();
        await call();
        this.begunMs.set(kind, begunMs);
        const nowMs = performance.now();
        const gapMs = nowMs - (this.lastMs.get(kind) ?? nowMs);
        this.longestMs.set(kind, Math.max(this.longestMs.get(kind) ?? 0, gapMs));
        this.lastMs.set(kind, nowMs);
        if (pauseMs > 0) await sleep(pauseMs);
      }
    };
    this.working.push(work());
  }
}
