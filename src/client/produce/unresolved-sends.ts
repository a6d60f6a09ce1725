import { createHash } from 'node:crypto';
import { LIMITS, toFlotillaError } from '../../base/index.ts';
import { packBody } from '../../codecs/index.ts';
import type { NewEvent } from '../../event/index.ts';
import type { Carrier } from '../tracing/telemetry.ts';

interface Unresolved {
  readonly call: number;
  readonly digest: string;
  readonly carrier: Carrier;
  isRetrying: boolean;
}

/**
 * The trace context of a named producer's calls whose outcome is unknown. The stream recognizes a repeated batch by
 * its bytes, so the application's retry must carry the context of the first attempt.
 */
export class UnresolvedSends {
  /** In call order. */
  private entries: Unresolved[] = [];
  private calls = 0;

  async send<Result>(
    events: readonly NewEvent[],
    carrier: Carrier,
    send: (carrier: Carrier) => Promise<Result>,
  ): Promise<Result> {
    const call = ++this.calls;
    const digest = this.entries.length === 0 ? undefined : digestOf(events);
    const earlier = this.entries.find((entry) => entry.digest === digest && !entry.isRetrying);
    if (earlier !== undefined) earlier.isRetrying = true;
    try {
      const result = await send(earlier?.carrier ?? carrier);
      this.resolve(call, earlier);
      return result;
    } catch (error) {
      const { code, uncertain } = toFlotillaError(error);
      if (code === 'SEQUENCE_REUSED') this.resolve(call, undefined);
      if (earlier !== undefined) earlier.isRetrying = false;
      else if (uncertain) this.add({ call, digest: digest ?? digestOf(events), carrier, isRetrying: false });
      throw error;
    }
  }

  private add(entry: Unresolved): void {
    this.entries = [...this.entries, entry].sort((a, b) => a.call - b.call).slice(-2 * LIMITS.producerBatches);
  }

  /**
   * Removes the entry that a call has resolved. That is the retried entry or, if the call had different events, the
   * oldest entry, whose sequence number the call used.
   */
  private resolve(call: number, retried: Unresolved | undefined): void {
    const resolved = retried ?? this.entries.find((entry) => entry.call < call);
    this.entries = this.entries.filter((entry) => entry !== resolved);
  }
}

function digestOf(events: readonly NewEvent[]): string {
  return createHash('sha256').update(packBody(events).body).digest('base64');
}
