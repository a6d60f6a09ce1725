/** Atomic responses for consumers that send JSON, whose events the leader completes and encodes. */
import { type Caller, FlotillaError, finish, present } from '../../base/index.ts';
import { digesting, openBody } from '../../codecs/index.ts';
import type { ConditionTerms, NewEvent } from '../../event/index.ts';
import type { Proposed } from '../../state-machines/index.ts';
import type { ConsumerHandle, Stream, SubmittedBatch } from '../../stream/index.ts';
import type { AppendAdmission, Receipt } from '../produce/append-admission.ts';
import { labelChecksOf } from '../produce/label-check.ts';

/** Acknowledges one delivery and appends events. Their parent defaults to the delivered event. */
export interface JobResponse {
  readonly deliveryId: number;
  readonly events: readonly NewEvent[];
  readonly conditions: readonly ConditionTerms[];
  readonly idempotencyKey?: string;
}

export interface Responder {
  readonly admission: AppendAdmission;
  readonly caller: Caller;
  readonly stream: Stream;
  /** Empty for the default stream. */
  readonly streamName: string;
  readonly handle: Pick<ConsumerHandle, 'settle' | 'eventIdOf'>;
}

/** Must be called on the leader. A retry with an idempotency key gets its receipt even though the lease has ended. */
export async function respond(
  { admission, caller, stream, streamName, handle }: Responder,
  { deliveryId, events: given, conditions, idempotencyKey }: JobResponse,
): Promise<Receipt> {
  const parentId = handle.eventIdOf(deliveryId);
  const events = given.map((event) => ({ ...event, parentId: event.parentId ?? parentId }));
  // The parent is unknown once the lease has ended, so it must not affect the digest.
  const key = idempotencyKey !== undefined && {
    idempotencyKey,
    contentDigest: finish(digesting(openBody(admission.check({ kind: 'events', events: given }).body))),
  };
  const batch = {
    stream: streamName,
    content: { kind: 'events', events },
    conditions,
    ...labelChecksOf(given),
    ...key,
  } as const;
  return await admission.append(caller, batch, stream, async (valid) => {
    const answers = { acknowledged: [deliveryId], refused: [], extended: [] };
    try {
      const place = await handle.settle({ batch: { receivedBy: caller.via, ...valid }, ...answers });
      return present(place, 'a settlement with a batch has no position');
    } catch (error) {
      const hasExpired = error instanceof FlotillaError && error.code === 'DELIVERY_EXPIRED';
      const earlier = hasExpired ? await earlierAttempt(stream, valid) : undefined;
      if (earlier === undefined) throw error;
      return earlier;
    }
  }).receipt;
}

async function earlierAttempt(stream: Stream, { key, body }: SubmittedBatch): Promise<Proposed | undefined> {
  if (key === undefined) return undefined;
  // It may still be in flight, here or on the previous leader.
  await stream.consumers.flushed();
  await stream.group.confirmReadIndex();
  const { found, digest, through } = await stream.keys.claim(key, body);
  if (through === undefined) throw new FlotillaError('NOT_LEADER', 'the leader changed; nothing was done: try again');
  if (found?.digest !== digest || found.count !== body.count) return undefined;
  const { firstCounter, actor, index, term } = found;
  return { firstCounter, actor, index, term, isDuplicate: true };
}
