import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { type AppendOptions, type FlotillaClient, FlotillaError } from '../../../src/client/index.js';

export interface StoredEvent {
  readonly id: string;
  readonly counter: number;
  readonly namespace: string;
  readonly parentId: string | undefined;
  readonly text: string;
}

/** Records the outcome of every append to one stream, and compares the stream with it. */
export class Ledger {
  readonly stream: string;
  /** Event ids by text. */
  readonly acknowledged = new Map<string, string>();
  readonly unknown = new Set<string>();
  /** The number of failed appends by error code. */
  readonly failures = new Map<string, number>();
  private next = 0;

  constructor(stream: string) {
    this.stream = stream;
  }

  /** Appends an event with a unique text. */
  async append(
    client: FlotillaClient,
    event: { namespace: string; parentId?: string | undefined },
    options: AppendOptions = {},
  ): Promise<void> {
    const data = createHash('shake256', { outputLength: 150 })
      .update(`${this.stream} ${this.next++}`)
      .digest('base64');
    try {
      this.acknowledged.set(data, (await client.append([{ ...event, data }], options)).id);
    } catch (error) {
      if (!(error instanceof FlotillaError)) throw error;
      if (error.uncertain) this.unknown.add(data);
      this.failures.set(error.code, (this.failures.get(error.code) ?? 0) + 1);
    }
  }

  /**
   * Throws if an event is lost, duplicated or altered, or if a condition, a permission or a consumer group guarantee
   * was violated.
   */
  verify(events: readonly StoredEvent[]): void {
    const { stream, acknowledged, unknown } = this;
    const ids = new Map<string, string>();
    const unanswered = new Set<string>();
    let chain: string | undefined;
    for (const [at, { id, counter, namespace, parentId, text }] of events.entries()) {
      assert.equal(counter, at + 1, `${stream}: there is a gap before ${id}`);
      assert.notEqual(namespace, '/forbidden', `${stream}: ${id} was stored without permission`);
      if (namespace === '/results') {
        assert.ok(unanswered.delete(parentId ?? ''), `${stream}: ${id} is a second result for ${parentId}`);
        continue;
      }
      assert.ok(!ids.has(text), `${stream}: ${id} duplicates ${ids.get(text)}`);
      assert.ok(acknowledged.has(text) || unknown.has(text), `${stream}: ${id} was rejected or never sent`);
      ids.set(text, id);
      if (namespace.startsWith('/jobs/')) unanswered.add(id);
      if (namespace !== '/chain') continue;
      assert.equal(parentId, chain, `${stream}: ${id} was stored although its condition was false`);
      chain = id;
    }
    for (const [text, id] of acknowledged) assert.equal(ids.get(text), id, `${stream}: ${id} is lost`);
    assert.equal(unanswered.size, 0, `${stream}: the group skipped ${[...unanswered].slice(0, 10)}`);
  }
}
