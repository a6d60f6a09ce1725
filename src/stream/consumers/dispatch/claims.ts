/** A claim proves that a worker received a job, so that it can keep the job after a reconnect or a change of leader. */
import { createHmac, timingSafeEqual } from 'node:crypto';
import { actorId, counter } from '../../../base/index.js';
import { ANY_NAMESPACE, type EventId, parkedEventOf } from '../../../event/index.js';
import { type ConsumerGroup, isIn, type RecordedWorker } from '../../../state-machines/stream/index.js';
import type { ScannedLog } from '../../lookup/log-scan.js';
import { groupFilter } from '../base/group-filters.js';
import { EventCopier, type OpenEvent } from '../base/open-event.js';
import { eventAt, isUnsettled } from '../base/single-event.js';

export interface Claim {
  /** See `OpenEvent.key`. */
  readonly key: number;
  /** For a replayed event, the start of `OpenEvent.copies`. Otherwise 0. */
  readonly firstCopy: number;
  /** The failed attempts before the delivery. A further one has ended it. */
  readonly failures: number;
  /** With `delivery`, orders the deliveries of one job. */
  readonly term: number;
  readonly delivery: number;
  readonly id: EventId;
}

/** A valid claim, with its job if that is retained and selected. */
export interface ClaimedJob extends Claim {
  readonly open: OpenEvent | undefined;
}

/** A signature is valid for one record of one worker, and for one generation of its consumer group. */
export type Signer = Pick<RecordedWorker, 'secret'> & Pick<ConsumerGroup, 'generation'>;

const SIGNATURE_LENGTH = 22;

export function claimFor(signer: Signer, open: OpenEvent, term: number, delivery: number): string {
  const { id } = open.event;
  const text = [open.key, open.copies?.[0] ?? 0, open.history?.failures ?? 0, term, delivery, id.counter, id.actor];
  return signed(signer, text.join('.'));
}

/** Returns undefined unless {@link claimFor} has returned this text. */
export function parseClaim(signer: Signer, claim: string): Claim | undefined {
  const text = claim.slice(0, -SIGNATURE_LENGTH - 1);
  const given = Buffer.from(claim);
  const expected = Buffer.from(signed(signer, text));
  if (given.length !== expected.length || !timingSafeEqual(given, expected)) return undefined;
  const [key = 0, firstCopy = 0, failures = 0, term = 0, delivery = 0, at = 0, actor = 0] = text.split('.').map(Number);
  return { key, firstCopy, failures, term, delivery, id: { counter: counter(at), actor: actorId(actor) } };
}

export function isLater(claim: Claim, other: Claim): boolean {
  return claim.term === other.term ? claim.delivery > other.delivery : claim.term > other.term;
}

/** Reads a job by its counter, however far it is from the consumer group's position. */
export async function readClaimed(log: ScannedLog, { settings }: ConsumerGroup, claim: Claim): Promise<ClaimedJob> {
  const { key, firstCopy } = claim;
  const stored = await eventAt(log, firstCopy > 0 ? { namespaces: ANY_NAMESPACE } : groupFilter(settings.filter), key);
  if (stored === undefined) return { ...claim, open: undefined };
  if (firstCopy === 0) return { ...claim, open: new EventCopier().copy(stored) };
  const open = new EventCopier().copy(parkedEventOf(stored).event);
  open.copies = [firstCopy, key];
  open.parkedMs = stored.timestampMs;
  return { ...claim, open };
}

/** Whether a job still needs a delivery. `state` must have the entries for its key. */
export function isUnfinished(state: ConsumerGroup, open: OpenEvent): boolean {
  if (open.copies !== undefined) return isIn(state.replays, open.key) && !isIn(state.cancelled ?? [], open.key);
  const { event } = open;
  return isUnsettled(state, { ...event, id: { ...event.id, counter: open.counter } });
}

function signed({ secret, generation }: Signer, text: string): string {
  const signature = createHmac('sha256', secret).update(`${generation}.${text}`).digest('base64url');
  return `${text}.${signature.slice(0, SIGNATURE_LENGTH)}`;
}
