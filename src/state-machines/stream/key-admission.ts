import { FlotillaError, type LogIndex } from '../../base/index.ts';
import { hashesOf, producerIdOf } from '../../event/index.ts';
import type { Decision } from '../state-machine.ts';
import type { KeyClaim } from './commands.ts';
import { OutdatedGuard } from './guards.ts';
import { type BatchBody, isSameBatch } from './known-batches.ts';
import type { KeyUse } from './recent-keys.ts';
import type { StreamMachine } from './stream-machine.ts';

export type KeyState = Pick<StreamMachine, 'producers'> & Partial<Pick<StreamMachine, 'keys' | 'begin'>>;

/**
 * Enforces idempotency keys on the leader. A key is in one of three places: in this term's unapplied records, in the
 * state's recent keys, or in an older record, which the command's lookup has searched.
 *
 * Before cluster version 5, the key of an HTTP request was stored as a producer with one batch. Such a key is still
 * recognized.
 */
export class KeyAdmission {
  /** The unapplied records that hold a key, by its `producerIdOf` and in log order. */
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

  appended({ key }: KeyClaim, index: LogIndex): void {
    this.pending.set(producerIdOf(key.hash), index);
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
