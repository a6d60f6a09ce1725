import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import {
  type AppendOptions,
  type Event,
  type EventInput,
  type FlotillaClient,
  FlotillaError,
  type ReadOptions,
} from '../../../src/client/index.ts';
import { Ledger } from '../../support/clients/ledger.ts';
import { settled } from './settled.ts';

export interface StoredEvent {
  readonly id: string;
  readonly counter: number;
  readonly namespace: string;
  readonly parentId: string | undefined;
  readonly data: string;
}

export interface Position {
  readonly id: string | undefined;
  readonly counter: number;
}

/** The ledger of one stream of a workload, named after the stream. */
export class StreamLedger extends Ledger {
  /** The last event from before the run. */
  readonly start: Position;
  private next = 0;

  constructor(name: string, start: Position = { id: undefined, counter: 0 }) {
    super(name);
    this.start = start;
  }

  /**
   * Appends an event with unique data, and returns its id if it was acknowledged. Throws if the call hangs, or fails
   * with an error that no outage explains.
   */
  async append(
    client: FlotillaClient,
    event: Omit<EventInput, 'data'>,
    options: AppendOptions = {},
  ): Promise<string | undefined> {
    const data = createHash('shake256', { outputLength: 150 })
      .update(`${this.name} ${this.next++}`)
      .digest('base64');
    try {
      const { id } = await settled(`an append to ${this.name}`, client.append([{ ...event, data }], options));
      this.acknowledged.set(data, id);
      return id;
    } catch (error) {
      if (!(error instanceof FlotillaError)) throw error;
      this.recordFailure(data, error);
      const expected =
        event.namespace === '/forbidden' ? 'PERMISSION_DENIED' : options.expectLast && 'CONDITION_FAILED';
      if (error.code !== expected && !error.retryable && !error.uncertain) throw error;
      return undefined;
    }
  }

  /** Checks a stream that has no other events than this ledger's and their results. */
  verify(events: readonly StoredEvent[]): void {
    this.verifyEffects(events);
    for (const [at, { id, counter }] of events.entries())
      assert.equal(counter, this.start.counter + at + 1, `${this.name}: there is a gap before ${id}`);
  }

  /** Checks the outcomes, and that no condition, permission or consumer group guarantee was violated. */
  verifyEffects(events: readonly StoredEvent[]): void {
    this.verifyOutcomes(events.filter(({ namespace }) => namespace !== '/results'));
    const stream = this.name;
    const unanswered = new Set<string>();
    let chain: string | undefined;
    for (const { id, namespace, parentId } of events) {
      assert.notEqual(namespace, '/forbidden', `${stream}: ${id} was stored without permission`);
      if (namespace === '/results') {
        assert.ok(unanswered.delete(parentId ?? ''), `${stream}: ${id} is a second result for ${parentId}`);
        continue;
      }
      if (namespace.startsWith('/jobs/')) unanswered.add(id);
      if (namespace !== '/chain') continue;
      assert.equal(parentId, chain, `${stream}: ${id} was stored although its condition was false`);
      chain = id;
    }
    assert.equal(unanswered.size, 0, `${stream}: the group skipped ${[...unanswered].slice(0, 10)}`);
  }
}

export function eventsOf(client: FlotillaClient, options: ReadOptions = {}): Promise<StoredEvent[]> {
  return settled('a read', collect(client.read(options)));
}

async function collect(read: AsyncIterable<Event>): Promise<StoredEvent[]> {
  const events: StoredEvent[] = [];
  for await (const event of read) {
    const { id, counter, namespace, parentId } = event;
    events.push({ id, counter, namespace, parentId: parentId || undefined, data: event.text() });
  }
  return events;
}
