import { LIMITS } from '../../base/index.ts';
import { IndexNotReady } from '../../stream/index.ts';
import type { ReadParts } from './stepwise-read.ts';

/** Who sent a read. The protocol has no field for that, so it follows from the options. */
type ReadCaller =
  /** Loads an aggregate and retries. Commands keep arriving, so their loads would use up the limit on open reads. */
  | 'command'
  /** Gives up on a node whose first response is late, and retries after NOT_READY. */
  | 'retrying'
  /** Gives up on a node whose first response is late, but may not retry. */
  | 'impatient'
  /** Waits until its own timeout. */
  | 'patient';

/**
 * How a read waits if the state of the index refuses requests. Only a read without a response can be forwarded, so a
 * caller that needs an early response gets it once no other node can serve the read, and waits after that.
 */
export class BuildWait {
  private readonly caller: ReadCaller;
  private readonly stream: ReadParts['stream'];

  constructor({ plan, stream }: ReadParts, mayBeShort: boolean) {
    this.stream = stream;
    if (plan.rows && !plan.tail) this.caller = mayBeShort && plan.consistency === 'local' ? 'command' : 'retrying';
    else this.caller = plan.packed || plan.tail ? 'impatient' : 'patient';
  }

  /** The longest wait before the first response. */
  get startWaitMs(): number {
    return this.caller === 'patient' ? Number.POSITIVE_INFINITY : LIMITS.indexRetriedWaitMs;
  }

  /** Whether the read waits as long as necessary after its first response. Otherwise its client soon tries again. */
  waitsOnceStarted(isLastResort: boolean = this.stream.group.membership.voters.length === 1): boolean {
    return this.caller === 'retrying' ? isLastResort : this.caller !== 'command';
  }

  /** Whether the read should start and then wait, instead of failing with this error. */
  startsDespite(error: unknown): boolean {
    if (!(error instanceof IndexNotReady) || error.forwardTo !== undefined) return false;
    return this.waitsOnceStarted() || this.waitsOnceStarted(error.isLastResort);
  }
}
