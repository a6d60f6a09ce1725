import type { ErrorCode, FlotillaError } from '../../base/index.ts';
import { batchesOf, eventsOf, type LogRecord, type PackedBody } from '../../codecs/index.ts';
import type { AppendCondition } from '../../event/index.ts';
import { decodeLogBegin } from '../../state-machines/stream/index.ts';
import { isSelectedBy } from './query-model.ts';
import { Violation } from './violation.ts';

/** The error codes for failed append conditions. */
export const CONDITION_REJECTIONS: ReadonlySet<ErrorCode> = new Set(['CONDITION_FAILED', 'POSITION_REMOVED']);

interface CommittedEvent {
  readonly counter: number;
  readonly namespace: string;
  readonly type: string;
  readonly tags: readonly string[];
}

/**
 * Checks conditional appends against the committed log. No batch may follow an event that violates its conditions, and
 * none may be rejected because of an event that is not committed.
 */
export class ConditionHistory {
  /** The conditions of each batch, by body checksum. */
  private readonly conditions = new Map<number, readonly AppendCondition[]>();
  private readonly events: CommittedEvent[] = [];
  /** The first retained event as of the latest committed record. */
  private firstCounter = 1;

  sent({ checksum }: PackedBody, conditions: readonly AppendCondition[]): void {
    this.conditions.set(checksum, conditions);
  }

  committed(record: LogRecord): void {
    if (record.kind === 'log-begin')
      this.firstCounter = Math.max(this.firstCounter, decodeLogBegin(record.payload).firstCounter);
    if (record.kind !== 'events') return;
    for (const batch of batchesOf(record)) {
      for (const condition of this.conditions.get(batch.header.bodyChecksum) ?? []) {
        // Ignore events that retention has deleted, unless the condition has an `afterCounter`.
        const from = condition.afterCounter > 0 ? 0 : this.firstCounter;
        const breaking = this.events.findLast((event) => event.counter >= from && breaks(event, condition));
        if (breaking !== undefined)
          throw new Violation(
            'append conditions hold at the commit position',
            `the batch at ${batch.header.baseCounter} follows event ${breaking.counter} in ` +
              `${breaking.namespace}, which its conditions exclude`,
          );
      }
      for (const { id, namespace, type = '', tags = [] } of eventsOf(batch))
        this.events.push({ counter: id.counter, namespace, type, tags });
    }
  }

  refused({ checksum }: PackedBody, { code, message }: FlotillaError): void {
    const counter = Number(/^event (\d{20})\d{5} /.exec(message)?.[1]);
    const event = this.events[counter - 1];
    const conditions = this.conditions.get(checksum) ?? [];
    const isBehindRemoved = conditions.some(
      ({ afterCounter }) => afterCounter > 0 && afterCounter + 1 < this.firstCounter,
    );
    if (code === 'POSITION_REMOVED' && isBehindRemoved) return;
    if (event !== undefined && conditions.some((condition) => breaks(event, condition))) return;
    throw new Violation(
      'rejections reflect committed state',
      `${message}; that position has ${event === undefined ? 'no committed event' : `an event in ${event.namespace}`}`,
    );
  }
}

function breaks(event: CommittedEvent, { terms, afterCounter }: AppendCondition): boolean {
  return event.counter > afterCounter && isSelectedBy(terms, event);
}
