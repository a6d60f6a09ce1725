import { LIMITS } from '../../base/index.ts';
import { proto } from '../../codecs/index.ts';
import { checkProducerName } from '../../event/index.ts';
import { callWithRetry } from '../connection/call-with-retry.ts';
import type { ClientContext } from '../connection/client-context.ts';

/** A batch's producer identity and sequence number. */
export interface BatchNumber {
  readonly identity: ProducerIdentity;
  readonly sequence: number;
}

/** The id and epoch that identify a producer to the stream, and its current sequence number. */
export class ProducerIdentity {
  /** Empty for an unnamed producer. */
  readonly name: string;
  /** Whether it was created by `openProducer`. If so, each call is one batch and the sequence never restarts. */
  isOpened = false;
  /** The last sequence number assigned. */
  lastSequence: number;
  /** The stream's incarnation, or empty if not yet known. */
  incarnation: string;
  private readonly id: number;
  private readonly epoch: number;
  private firstSent: { readonly monotonicMs: number; readonly utcMs: number } | undefined;

  private constructor(name: string, { producerId, epoch, incarnation, lastSequence }: proto.OpenProducerResponse) {
    this.name = name;
    this.id = producerId;
    this.epoch = epoch;
    this.incarnation = incarnation;
    this.lastSequence = lastSequence;
  }

  /** Creates a random identity, which its first batch registers with the stream. Pass `incarnation` if it is known. */
  static unnamed(incarnation = ''): ProducerIdentity {
    const [high, low] = crypto.getRandomValues(new Uint32Array(2));
    const producerId = Math.max(1, ((high ?? 0) % 2 ** 21) * 2 ** 32 + (low ?? 0));
    return new ProducerIdentity('', { producerId, epoch: 1, lastSequence: 0, incarnation });
  }

  /** Opens a producer. It continues the sequence of the previous producer with this name, which is fenced. */
  static async open(context: ClientContext, name: string, signal: AbortSignal | undefined): Promise<ProducerIdentity> {
    if (name !== '') checkProducerName(name, 'name');
    const request = { stream: context.stream, name };
    const opened = await callWithRetry(context, proto.EventServiceDefinition, 'openProducer', request, {
      signal,
      attemptMs: LIMITS.clientOpenAttemptMs,
    });
    const identity = new ProducerIdentity(name, opened);
    identity.isOpened = true;
    return identity;
  }

  /** Returns the stamp for an attempt that is sent now with this sequence number. */
  stamp(sequence: number): proto.ProducerStamp {
    const { id: producerId, epoch, incarnation } = this;
    const firstSentMsAgo = sequence === 1 ? this.firstSentMsAgo() : 0;
    return { producerId, epoch, sequence, incarnation, firstSentMsAgo, bornAfter: 0 };
  }

  /**
   * Uses the larger of two clocks' readings, because the monotonic clock stops while the host sleeps and the wall clock
   * can jump backwards.
   */
  private firstSentMsAgo(): number {
    const now = { monotonicMs: performance.now(), utcMs: Date.now() };
    if (this.firstSent === undefined) {
      this.firstSent = now;
      return 0;
    }
    const { monotonicMs, utcMs } = this.firstSent;
    return Math.ceil(Math.max(now.monotonicMs - monotonicMs, now.utcMs - utcMs)) + 1;
  }
}
