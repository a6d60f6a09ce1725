import { type ActorId, CounterSet, FlotillaError, type LogIndex, logIndex } from '../../base/index.ts';
import type { ScheduleKey } from '../../event/index.ts';
import { decodeContent, encodeContent, unknownContent } from '../content.ts';
import type { Command, Decision } from '../state-machine.ts';
import type { GroupProgress } from './consumers/group-records.ts';
import { hasNames } from './consumers/namespace-cursors.ts';
import { purgedReport } from './consumers/webhooks.ts';
import type { RecurringErasure } from './schedule/recurring.ts';

/** The content of an `erasure` record. It must never hold the selector, which often contains personal data. */
export interface ErasurePart {
  /** The index of the stream's previous erasure record, or 0. */
  readonly previous: LogIndex;
  /** The erasure's id, which is the log index of its first record. Absent in the first record itself. */
  readonly id?: LogIndex | undefined;
  readonly counters: CounterSet;
  /**
   * `events` counts the selected events. `copies` counts their parked copies and their copies for scheduled delivery.
   */
  readonly events: number;
  readonly copies: number;
  /** The counter of the first retained event. All earlier events are purged too. */
  readonly firstCounter: number;
  /** The erased events that were pending on the schedule. */
  readonly cancelled: readonly ScheduleKey[];
  readonly recurring?: RecurringErasure | undefined;
  /** The account that requested the erasure. Empty on a cluster without access control. */
  readonly account: string;
  readonly reason: string;
  /** Whether this record completes the erasure. */
  readonly isLast: boolean;
}

const FIELDS: ReadonlySet<string> = new Set<keyof ErasurePart>([
  'previous',
  'id',
  'counters',
  'events',
  'copies',
  'firstCounter',
  'cancelled',
  'recurring',
  'account',
  'reason',
  'isLast',
]);

export function encodeErasure(part: ErasurePart): Uint8Array {
  return encodeContent({ ...part, counters: part.counters.encode() });
}

export function decodeErasure(payload: Uint8Array): ErasurePart {
  const content = decodeContent<Omit<ErasurePart, 'counters'> & { counters: number[] }>('an erasure record', payload);
  const unknown = Object.keys(content).find((name) => !FIELDS.has(name));
  if (unknown !== undefined) throw unknownContent(`an erasure record with ${JSON.stringify(unknown)}`);
  return { ...content, counters: CounterSet.decode(content.counters) };
}

export interface ErasureCommand extends Command {
  readonly kind: 'erasure';
  readonly previous: LogIndex;
  /** The index at which the leader read the schedule. Undefined if nothing is cancelled. */
  readonly scheduleThrough: LogIndex | undefined;
  readonly payload: Uint8Array;
}

export function erasureCommand(actor: ActorId, part: ErasurePart, through: LogIndex): ErasureCommand {
  const payload = encodeErasure(part);
  const { previous, cancelled } = part;
  const scheduleThrough = cancelled.length === 0 ? undefined : through;
  return {
    kind: 'erasure',
    actor,
    payloadBytes: payload.byteLength,
    eventCount: 0,
    previous,
    scheduleThrough,
    payload,
  };
}

/** Whether an erasure removes anything from a consumer group's progress. */
export function hasEventContent({ reports = [], deferred }: GroupProgress, keepsErrors: boolean): boolean {
  return hasNames(deferred) || reports.some((report) => purgedReport(report, keepsErrors) !== report);
}

/** Tracks the last erasure record in the leader's log, applied or not. */
export class ErasureAdmission {
  private appendedIndex = logIndex(0);

  last(appliedErasure = 0): LogIndex {
    return logIndex(Math.max(this.appendedIndex, appliedErasure));
  }

  /**
   * Accepts an erasure record only if it links to the latest one in the log. Replicas find erasure records by following
   * these links, and would miss a record that was skipped.
   */
  decide({ previous }: ErasureCommand, appliedErasure: LogIndex | undefined): Decision {
    if (previous === this.last(appliedErasure)) return { kind: 'append' };
    const error = new FlotillaError('NOT_READY', 'another erasure is in progress; try again');
    return { kind: 'refuse', error, isCertain: true };
  }

  appended(index: LogIndex): void {
    this.appendedIndex = index;
  }
}
