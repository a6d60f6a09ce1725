import { setTimeout as sleep } from 'node:timers/promises';
import { FlotillaError } from '../../../src/base/index.ts';
import { proto } from '../../../src/codecs/index.ts';
import { type ClusterNode, type EventClient, readThrough } from '../processes/cluster-node.ts';
import { until } from '../until.ts';
import { counterOf } from './ledger.ts';

const READ_PERIOD_MS = 50;
/** Limits the reads that can pile up on an unresponsive node. */
const MAX_READS_IN_FLIGHT = 200;
/** The start position advances after this many reads. */
const READS_PER_START_POSITION = 20;

/** Tracks the newest event acknowledged to any producer. */
export class NewestAcknowledged {
  id = '';

  get counter(): number {
    return counterOf(this.id);
  }

  acknowledged(id: string): void {
    if (counterOf(id) > this.counter) this.id = id;
  }
}

/**
 * Continuously sends confirmed reads to one node, even if it does not respond, and checks that each returns all events
 * acknowledged before it was sent. Must be created after the first acknowledgement.
 */
export class ConsistentReader {
  readonly node: ClusterNode;
  /** Descriptions of the stale reads found. */
  readonly stale: string[] = [];
  answered = 0;
  private refused = 0;
  private readonly newest: NewestAcknowledged;
  /** The start position of reads. It was acknowledged earlier, so a node that lacks it is stale. */
  private startAfter: string;
  private nextStartAfter: string;
  private readonly expectations = new Set<{ readonly counter: number }>();
  private client: EventClient;
  private readonly reading: Promise<void>;
  private stopping = false;

  constructor(node: ClusterNode, newest: NewestAcknowledged) {
    this.node = node;
    this.newest = newest;
    this.startAfter = newest.id;
    this.nextStartAfter = newest.id;
    this.client = node.connect();
    this.reading = this.readLoop();
    // stop() rethrows the error.
    this.reading.catch(() => undefined);
  }

  async waitForReads(reads: number): Promise<void> {
    const goal = this.answered + reads;
    await until(`node ${this.node.actor} serves ${reads} more reads`, () => this.answered >= goal);
  }

  /** Returns the number of in-flight reads that must see this counter. */
  waitFor(counter: number): number {
    return [...this.expectations].filter((expected) => expected.counter >= counter).length;
  }

  /** Resolves with the number of failed reads. */
  async stop(): Promise<number> {
    this.stopping = true;
    await this.reading;
    this.client.close();
    return this.refused;
  }

  private async readLoop(): Promise<void> {
    const reads = new Set<Promise<void>>();
    for (let number = 1; !this.stopping; number++) {
      if (reads.size < MAX_READS_IN_FLIGHT) {
        const read = this.readOnce().finally(() => reads.delete(read));
        reads.add(read);
      }
      if (number % READS_PER_START_POSITION === 0) {
        this.startAfter = this.nextStartAfter;
        this.nextStartAfter = this.newest.id;
      }
      await sleep(READ_PERIOD_MS);
    }
    await Promise.all(reads);
  }

  private async readOnce(): Promise<void> {
    const { startAfter: beginning, client } = this;
    const expected = { counter: this.newest.counter };
    this.expectations.add(expected);
    try {
      const events = await readThrough(client, { consistency: proto.Consistency.CONFIRMED, startAfter: beginning });
      const last = counterOf(events.at(-1)?.id ?? beginning);
      if (last < expected.counter)
        this.stale.push(`a read ended at counter ${last}, but ${expected.counter} was acknowledged before it started`);
      this.answered++;
    } catch (error) {
      if (!(error instanceof FlotillaError)) throw error;
      if (error.code === 'POSITION_MISMATCH') this.stale.push(`${error.message}: but it was acknowledged`);
      this.refused++;
      this.reconnect(client);
    } finally {
      this.expectations.delete(expected);
    }
  }

  /** Replaces the client to avoid the gRPC channel's growing reconnect backoff. */
  private reconnect(lost: EventClient): void {
    if (this.client !== lost || this.stopping) return;
    lost.close();
    this.client = this.node.connect();
  }
}
