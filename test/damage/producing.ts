import { randomBytes } from 'node:crypto';
import type { FlotillaClient } from '../../src/client/index.ts';
import { counterOf } from '../support/clients/ledger.ts';
import type { KnownEvent } from './read-checker.ts';

/**
 * The event size, large enough to fill segments quickly. Half of the events are highly compressible, and half are
 * random.
 */
const DATA_BYTES = 8 * 1024;
const dataOf = (number: number): string =>
  number % 2 === 0 ? 'x'.repeat(DATA_BYTES) : randomBytes(DATA_BYTES).toString('base64').slice(0, DATA_BYTES);
const NAMESPACES = 7;
/** The number of concurrent appends. Records then hold events of several namespaces, so the index stores copies. */
const CONCURRENT_APPENDS = 15;
/** An event count that fills more than one segment. */
export const MORE_THAN_A_SEGMENT = 10 * CONCURRENT_APPENDS;
const KEPT_AFTER_TRIMMING = 200;
const TRIM_ABOVE = 700;

/** Produces events and tracks the acknowledged ones. */
export class ProducedEvents {
  private readonly client: FlotillaClient;
  private readonly acknowledged = new Map<string, KnownEvent>();
  private produced = 0;

  constructor(client: FlotillaClient) {
    this.client = client;
  }

  /** The retained events, in order. */
  get known(): KnownEvent[] {
    return [...this.acknowledged.values()].sort((a, b) => counterOf(a.id) - counterOf(b.id));
  }

  get total(): number {
    return this.produced;
  }

  async produce(count: number): Promise<void> {
    for (let left = count; left > 0; left -= CONCURRENT_APPENDS) {
      const events = Array.from({ length: Math.min(CONCURRENT_APPENDS, left) }, () => {
        const number = this.produced++;
        return { namespace: `/damage/${number % NAMESPACES}/events`, data: `${number}:${dataOf(number)}` };
      });
      await Promise.all(
        events.map(async ({ namespace, data }) => {
          const { firstId } = await this.client.produce({ namespace, data });
          this.acknowledged.set(firstId, { id: firstId, namespace, data });
        }),
      );
    }
  }

  /** Deletes a log prefix. That keeps reads short, and gives the log a first checkpoint that cannot be rebuilt. */
  async trim(): Promise<void> {
    const before = this.known;
    const firstKept = before.at(-KEPT_AFTER_TRIMMING);
    if (firstKept === undefined) return;
    await this.client.setStream({ maxEvents: KEPT_AFTER_TRIMMING });
    for (;;) {
      const { firstId } = await this.client.stream();
      if (firstId !== null && counterOf(firstId) >= counterOf(firstKept.id)) break;
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
    await this.client.setStream({ maxEvents: null });
    for (const { id } of before) if (counterOf(id) < counterOf(firstKept.id)) this.acknowledged.delete(id);
  }

  async trimIfLarge(): Promise<void> {
    if (this.acknowledged.size > TRIM_ABOVE) await this.trim();
  }
}
