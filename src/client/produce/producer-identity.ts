import { LIMITS } from '../../base/index.js';
import { checkProducerName } from '../../event/index.js';
import { proto } from '../../wire/index.js';
import { askInTurn } from '../connection/ask-in-turn.js';
import type { ClientContext } from '../connection/attempts.js';

/** The number that a batch has at its producer. */
export interface BatchNumber {
  readonly identity: ProducerIdentity;
  readonly sequence: number;
}

/** As what the stream knows a producer. */
export class ProducerIdentity {
  /** Empty: it has none. */
  readonly name: string;
  /** It came from `openProducer`: each call is one batch, and the numbering never restarts. */
  isOpened = false;
  /** The sequence of the last batch that was given a number. */
  lastSequence: number;
  /** The stream's, once it is known. */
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

  /** A producer that the stream gets to know by its first batch; of `incarnation` where it is known. */
  static unnamed(incarnation = ''): ProducerIdentity {
    const [high, low] = crypto.getRandomValues(new Uint32Array(2));
    const producerId = Math.max(1, ((high ?? 0) % 2 ** 21) * 2 ** 32 + (low ?? 0));
    return new ProducerIdentity('', { producerId, epoch: 1, lastSequence: 0, incarnation });
  }

  /** Goes on where the last holder of the name left off; that one is refused from then on. */
  static async open(context: ClientContext, name: string, signal: AbortSignal | undefined): Promise<ProducerIdentity> {
    if (name !== '') checkProducerName(name, 'name');
    const request = { stream: context.stream, name };
    const opened = await askInTurn(context, proto.EventServiceDefinition, 'openProducer', request, {
      signal,
      attemptMs: LIMITS.clientOpenAttemptMs,
      // Where no answer came it may have been opened, and is opened again: that has the same effect. A cluster that has
      // just been formed, or upgraded, raises its version within moments.
      goesOn: ({ uncertain, code }, waitedMs) =>
        uncertain || (code === 'UPGRADE_NEEDED' && waitedMs < LIMITS.clientUpgradeMs),
    });
    const identity = new ProducerIdentity(name, opened);
    identity.isOpened = true;
    return identity;
  }

  /** What the batch of this number is sent with, now. */
  stamp(sequence: number): proto.ProducerStamp {
    const { id: producerId, epoch, incarnation } = this;
    const firstSentMsAgo = sequence === 1 ? this.firstSentMsAgo() : 0;
    return { producerId, epoch, sequence, incarnation, firstSentMsAgo, bornAfter: 0 };
  }

  /**
   * Measures by two clocks: the monotonic one stands still while the host sleeps, and the time of day may be set back.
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
