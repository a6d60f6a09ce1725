import assert from 'node:assert/strict';
import type { FlotillaError } from '../../../src/base/index.ts';

/**
 * Records the outcome of each append by the event's data, which must be unique. The outcomes alone determine what a
 * correct stream may contain afterwards.
 */
export class Ledger {
  /** Event ids by data. */
  readonly acknowledged = new Map<string, string>();
  /** Rejected events, which must not be in the stream. */
  readonly refused = new Map<string, FlotillaError>();
  /** Events with an unknown outcome, which may be in the stream. */
  readonly unknown = new Map<string, FlotillaError>();
  /** Identifies the ledger in assertion messages. */
  readonly name: string;

  constructor(name: string) {
    this.name = name;
  }

  recordFailure(data: string, error: FlotillaError): void {
    (error.uncertain ? this.unknown : this.refused).set(data, error);
  }

  /** Throws if an event is lost, duplicated or altered, or if it is stored although it was rejected. */
  verifyOutcomes(events: readonly { readonly id: string; readonly data: string }[]): void {
    const { name, acknowledged, refused, unknown } = this;
    const ids = new Map<string, string>();
    for (const { id, data } of events) {
      assert.ok(!ids.has(data), `${name}: ${id} duplicates ${ids.get(data)}`);
      assert.ok(!refused.has(data), `${name}: ${id} was rejected: ${refused.get(data)?.message}`);
      assert.ok(acknowledged.has(data) || unknown.has(data), `${name}: ${id} was never sent`);
      ids.set(data, id);
    }
    for (const [data, id] of acknowledged) assert.equal(ids.get(data), id, `${name}: ${id} is lost`);
  }
}

export function counterOf(id: string): number {
  return Number(id.slice(0, 20));
}
