import { FlotillaError, type LogIndex } from '../../base/index.ts';
import { hashesOf, type ProducerStamp, producerIdOf } from '../../event/index.ts';
import type { Decision } from '../state-machine.ts';
import type { KeyClaim } from './commands.ts';
import { OutdatedGuard } from './guards.ts';
import { type BatchBody, isSameBatch } from './known-batches.ts';
import { isFirstOfUnnamed } from './producers.ts';
import type { KeyUse } from './recent-keys.ts';
import type { StreamMachine } from './stream-machine.ts';

export type KeyState = Pick<StreamMachine, 'producers'> & Partial<Pick<StreamMachine, 'keys' | 'begin'>>;

/**
 * Enforces idempotency keys on the leader. A key is in one of three places: in this term's unapplied records, in the
 * state's recent keys, or in an older record, which the command's lookup has searched.
 *
 * Before cluster version 5, the key of an HTTP request was stored as a producer with one batch, and a node of 0.7.0
 * sends that form until it has learned the active version. A key that was stored in either form is recognized in
 * the other.
 */
export class KeyAdmission {
  /** The unapplied records that hold a key or a producer's first batch, by producer id and in log order. */
  private readonly pending = new Map<number, LogIndex>();

  /** Returns undefined if the key is unused. */
  decide(claim: KeyClaim, sent: BatchBody, state: KeyState): Decision | undefined {
    const { key, digest, through, found } = claim;
    const { keys, producers } = state;
    if (through === undefined) return refuse(new OutdatedGuard());
    for (const hash of hashesOf(key)) {
      const use = keys?.get(hash) ?? found;
      if (use !== undefined) return repeated(use, use.count === sent.count && use.digest === digest);
      const id = producerIdOf(hash);
      const asProducer = producers.batch(id, 1);
      if (asProducer !== undefined) return repeated(asProducer, isSameBatch(asProducer, sent));
      const index = this.pending.get(id);
      if (index !== undefined) return { kind: 'wait', index };
    }
    if (through < (keys?.forgottenIndex ?? 0)) return refuse(new OutdatedGuard());
    if (key.bornAfter === undefined || !mayHaveForgotten(state, key.bornAfter)) return undefined;
    const message = 'the idempotency key may have expired; nothing was appended, but an earlier attempt may have been';
    return { kind: 'refuse', error: new FlotillaError('PRODUCER_EXPIRED', message), isCertain: false };
  }

  /**
   * Handles a retry that carries its idempotency key in the old form, as a producer stamp. Returns undefined unless
   * that key is already stored or pending.
   */
  decideStamp(stamp: ProducerStamp, sent: BatchBody, { keys }: KeyState): Decision | undefined {
    if (!isFirstOfUnnamed(stamp)) return undefined;
    const use = keys?.withId(stamp.producer);
    if (use !== undefined) return repeated(use, use.count === sent.count);
    const index = this.pending.get(stamp.producer);
    return index === undefined ? undefined : { kind: 'wait', index };
  }

  appended(claim: KeyClaim | undefined, stamp: ProducerStamp, index: LogIndex): void {
    if (claim !== undefined) this.pending.set(producerIdOf(claim.key.hash), index);
    if (isFirstOfUnnamed(stamp)) this.pending.set(stamp.producer, index);
  }

  applied(index: LogIndex): void {
    for (const [id, pending] of this.pending) {
      if (pending > index) return;
      this.pending.delete(id);
    }
  }
}

/** Whether a key that was stored after the record at `index` can be missing from both the state and the log. */
function mayHaveForgotten({ keys, producers, begin }: KeyState, index: LogIndex): boolean {
  const asKey = Math.min(keys?.forgottenIndex ?? 0, begin?.index ?? 0);
  const asProducer = Math.min(producers.forgottenIndex, keys?.firstIndex ?? Number.POSITIVE_INFINITY);
  return index < Math.max(asKey, asProducer);
}

function repeated({ firstCounter, actor, index, term }: Omit<KeyUse, 'digest'>, isSame: boolean): Decision {
  if (isSame) return { kind: 'known', place: { firstCounter, actor, index, term, isDuplicate: true } };
  const message = 'the idempotency key was already used for different events; nothing was appended';
  return refuse(new FlotillaError('SEQUENCE_REUSED', message, { reason: 'IDEMPOTENCY_KEY_REUSED' }));
}

function refuse(error: FlotillaError): Decision {
  return { kind: 'refuse', error, isCertain: true };
}
