import { FlotillaError, type LogIndex, logIndex } from '../../base/index.js';
import { formatEventId } from '../../event/index.js';
import type { Decision } from '../state-machine.js';
import type { AppendCommand, Guard } from './commands.js';
import { type BatchPlace, later, type NewestEvent, RecentEvents } from './recent-events.js';

/** The log has gone on further than this leader remembers since it was looked at: look again, and propose again. */
export class OutdatedGuard extends FlotillaError {
  constructor() {
    super('NOT_READY', 'the log advanced while the conditions were being checked; nothing was appended: try again');
  }
}

/**
 * A leader's decisions about the conditions of appends. What the log held when they were looked at comes with them;
 * here is what this leader has appended since, whether it has taken effect or not. A condition that holds against both
 * holds for good: what stands before an entry that commits, commits with it. One that is broken is refused only by an
 * event that has taken effect.
 */
export class GuardAdmission {
  /** Small parts: nearly all of it was there when the conditions were looked at, and is passed over. */
  private readonly recent = new RecentEvents({ partNames: 512, keptNames: 16 * 1024 });
  /** All events behind this record are in `recent`; undefined: nothing was appended or decided in this term. */
  private begin: LogIndex | undefined;

  /** Everything that stands before this term has taken effect. */
  decide({ conditions, through, brokenBy, refusal }: Guard, appliedIndex: LogIndex): Decision {
    this.begin ??= appliedIndex;
    if (this.begin > appliedIndex && through < this.begin) return { kind: 'wait', index: this.begin };
    if (through < this.begin) return { kind: 'refuse', error: new OutdatedGuard(), isCertain: true };
    if (refusal !== undefined) return { kind: 'refuse', error: refusal, isCertain: true };
    const looking = this.recent.breaking(conditions, through).next();
    // More was appended since than can be looked at here, where all others wait: once it has taken effect it is looked
    // at beside them.
    if (looking.done !== true)
      return appliedIndex > through
        ? { kind: 'refuse', error: new OutdatedGuard(), isCertain: true }
        : { kind: 'wait', index: logIndex(appliedIndex + 1) };
    const since = looking.value;
    const settled = since !== undefined && since.index > appliedIndex ? brokenBy : later(since, brokenBy);
    if (settled !== undefined) return broken(settled);
    return since === undefined ? { kind: 'append' } : { kind: 'wait', index: since.index };
  }

  appended({ lastEvents }: AppendCommand, place: BatchPlace): void {
    if (lastEvents === undefined) {
      this.recent.clear();
      this.begin = place.index;
      return;
    }
    this.begin ??= logIndex(place.index - 1);
    this.recent.add(lastEvents, place);
  }

  /** A guard may be on its way that was looked at some records ago: whole parts go, and not the last one. */
  applied(index: LogIndex): void {
    this.begin = this.recent.forget(index) ?? this.begin;
  }
}

function broken({ namespace, counter, actor }: NewestEvent): Decision {
  const id = formatEventId({ counter, actor });
  const message = `event ${id} in ${namespace} violates a condition; nothing was appended`;
  return { kind: 'refuse', error: new FlotillaError('CONDITION_FAILED', message), isCertain: true };
}
