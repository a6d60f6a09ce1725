import { FlotillaError, type LogIndex, logIndex } from '../../base/index.ts';
import { formatEventId } from '../../event/index.ts';
import type { Decision } from '../state-machine.ts';
import type { AppendCommand, Guard } from './commands.ts';
import { type BatchPosition, later, type NewestEvent, RecentEvents } from './recent-events.ts';

/**
 * Reports that the leader cannot decide from the records that it tracks, usually because the log has advanced since a
 * condition or a key was looked up. The caller must look it up again.
 */
export class OutdatedGuard extends FlotillaError {
  constructor() {
    super('NOT_READY', 'the log advanced while the conditions were being checked; nothing was appended: try again');
  }
}

/** Shared, because the caller only retries, and capturing a stack trace costs more than the lookup. */
export const LOOK_UP_AGAIN: Decision = { kind: 'refuse', error: new OutdatedGuard(), isCertain: true };

/**
 * Enforces append conditions on the leader. Each command carries the result of checking the log up to some record, and
 * this class checks the records appended since, whether applied or not. A condition that passes both checks stays
 * valid, because an entry commits only together with all earlier ones. Only an applied event can cause a rejection.
 */
export class GuardAdmission {
  /**
   * Events are grouped into small parts, so that the many parts that a command's own lookup has already covered can be
   * skipped.
   */
  private readonly recent = new RecentEvents({ partNames: 512, keptNames: 16 * 1024 });
  /** `recent` holds all events after this record. Undefined until the first append or decision of this term. */
  private begin: LogIndex | undefined;

  /** Requires that all records from earlier terms are applied. */
  decide({ conditions, through, brokenBy, refusal, skipsLookup }: Guard, appliedIndex: LogIndex): Decision {
    this.begin ??= appliedIndex;
    if (this.begin > appliedIndex && through < this.begin) return { kind: 'wait', index: this.begin };
    if (through < this.begin) return LOOK_UP_AGAIN;
    if (refusal !== undefined) return { kind: 'refuse', error: refusal, isCertain: true };
    const looking = this.recent.findViolation(conditions, through).next();
    // Too much was appended since the check to scan it here, where it blocks all other commands. Once those records are
    // applied, the caller checks them in the background.
    if (looking.done !== true)
      return appliedIndex > through ? LOOK_UP_AGAIN : { kind: 'wait', index: logIndex(appliedIndex + 1) };
    const since = looking.value;
    const settled = since !== undefined && since.index > appliedIndex ? brokenBy : later(since, brokenBy);
    if (settled !== undefined) return conditionFailed(settled);
    if (since === undefined) return { kind: 'append' };
    // An applied event may also conflict, and only a lookup finds it. Waiting instead would let a steady writer defer
    // this command forever.
    if (skipsLookup) return LOOK_UP_AGAIN;
    return { kind: 'wait', index: since.index };
  }

  appended({ lastEvents }: AppendCommand, place: BatchPosition): void {
    if (lastEvents === undefined) {
      this.restartAt(place.index);
      return;
    }
    this.begin ??= logIndex(place.index - 1);
    this.recent.add(lastEvents, place);
  }

  /** Invalidates all condition checks that do not cover the record at `index`. */
  restartAt(index: LogIndex): void {
    this.recent.clear();
    this.begin = index;
  }

  /**
   * Forgets applied events. Drops only whole parts of `recent` and never the last part, because a command that was
   * checked earlier may still be in flight.
   */
  applied(index: LogIndex): void {
    this.begin = this.recent.forget(index) ?? this.begin;
  }
}

function conditionFailed({ namespace, counter, actor }: NewestEvent): Decision {
  const id = formatEventId({ counter, actor });
  const message = `event ${id} in ${namespace} violates a condition; nothing was appended`;
  return { kind: 'refuse', error: new FlotillaError('CONDITION_FAILED', message), isCertain: true };
}
