import { type ErrorCode, FlotillaError, type LogIndex } from '../../base/index.ts';
import { batchesOf, eventsOf, type LogRecord, type PackedBody } from '../../codecs/index.ts';
import { type AppendCondition, isSystemNamespace, NO_PRODUCER, type ProducerStamp } from '../../event/index.ts';
import type { Proposed } from '../../state-machines/index.ts';
import type { OpenedProducer } from '../../stream/index.ts';
import type { SimulationStats } from '../stats.ts';
import { CONDITION_REJECTIONS, ConditionHistory } from './condition-history.ts';
import { ProducerHistory, SEQUENCE_REJECTIONS } from './producer-history.ts';
import { Violation } from './violation.ts';

/** Error codes that guarantee that the batch was not appended. */
const REJECTIONS: ReadonlySet<ErrorCode> = new Set([
  'NO_LEADER',
  'NOT_LEADER',
  'SHUTTING_DOWN',
  'TOO_MANY_REQUESTS',
  'NOT_READY',
  'DELIVERY_EXPIRED',
]);

interface Batch {
  isAnsweringErased?: true;
  readonly body: PackedBody;
  /** The highest acknowledged counter at the time of the first attempt. */
  readonly after: number;
  /** The number of attempts in flight. */
  inFlight: number;
  /** Whether an attempt had an unknown outcome. If so, the rejection of another attempt proves nothing. */
  doubtful: boolean;
  fate: 'open' | 'acknowledged' | 'refused';
  /** The position at which the batch is committed. */
  place: Proposed | undefined;
}

/**
 * Checks responses to producers against the committed log:
 * - Every acknowledged batch appears once, whole and at its ids.
 * - Counters have no gaps.
 * - A batch that was sent after another was acknowledged is ordered after it.
 * - A rejected batch never appears, so an unknown outcome is never reported as a failure.
 */
export class AcknowledgementChecker {
  /** All batches by body checksum, which the workloads keep unique. */
  private readonly batches = new Map<number, Batch>();
  private readonly stats: SimulationStats;
  private readonly producers = new ProducerHistory();
  private readonly conditions = new ConditionHistory();
  private nextCounter = 1;
  private acknowledgedUpTo = 0;

  constructor(stats: SimulationStats) {
    this.stats = stats;
  }

  isNew(body: PackedBody): boolean {
    return !this.batches.has(body.checksum);
  }

  /** Records an attempt to append a batch, including a retry. */
  sent(body: PackedBody, conditions: readonly AppendCondition[] = []): void {
    this.stats.produced++;
    if (conditions.length > 0) this.conditions.sent(body, conditions);
    const fresh: Batch = {
      body,
      after: this.acknowledgedUpTo,
      inFlight: 0,
      doubtful: false,
      fate: 'open',
      place: undefined,
    };
    const batch = this.batches.getOrInsert(body.checksum, fresh);
    batch.inFlight++;
    if (batch.fate === 'refused') batch.fate = 'open';
  }

  /** Called when a record is first committed on any node. */
  committed(record: LogRecord): void {
    if (record.firstCounter !== this.nextCounter)
      throw new Violation(
        'counters have no gaps',
        `record ${record.index} starts at ${record.firstCounter}, expected ${this.nextCounter}`,
      );
    if (record.kind === 'producer') this.producers.opened(record);
    this.conditions.committed(record);
    if (record.kind !== 'events') return;
    for (const stored of batchesOf(record)) {
      const { header } = stored;
      const batch = this.batches.get(header.bodyChecksum);
      if (batch === undefined && eventsOf(stored).every(({ namespace }) => isSystemNamespace(namespace))) {
        this.nextCounter += header.count;
        continue;
      }
      if (batch === undefined || batch.body.count !== header.count)
        throw new Violation(
          'batches are atomic',
          `record ${record.index} contains a batch at ${header.baseCounter} that was never sent`,
        );
      if (batch.place !== undefined)
        throw new Violation(
          'events are not duplicated',
          `the batch at ${batch.place.firstCounter} is duplicated at ${header.baseCounter}`,
        );
      if (batch.fate === 'refused')
        throw new Violation(
          'an unknown outcome is never reported as a failure',
          `the batch at ${header.baseCounter} was rejected but is committed`,
        );
      if (header.baseCounter !== this.nextCounter)
        throw new Violation(
          'counters have no gaps',
          `a batch starts at ${header.baseCounter}, expected ${this.nextCounter}`,
        );
      if (header.producer !== 0) this.producers.appended(header);
      batch.place = { firstCounter: header.baseCounter, actor: header.actor, index: record.index, term: record.term };
      this.nextCounter += header.count;
    }
  }

  acknowledged(body: PackedBody, receipt: Proposed): void {
    const batch = this.batchOf(body);
    this.stats.acknowledged++;
    batch.inFlight--;
    if (batch.fate === 'acknowledged') this.stats.knownAgain++;
    batch.fate = 'acknowledged';
    const { firstCounter } = receipt;
    if (batch.place === undefined || placeText(batch.place) !== placeText(receipt))
      throw new Violation(
        'every acknowledged event is present at its id',
        `a batch was acknowledged at ${placeText(receipt)}, but is committed at ` +
          `${batch.place === undefined ? 'no position' : placeText(batch.place)}`,
      );
    if (firstCounter <= batch.after)
      throw new Violation(
        'real-time order',
        `the batch at ${firstCounter} was sent after ${batch.after} had been acknowledged`,
      );
    this.acknowledgedUpTo = Math.max(this.acknowledgedUpTo, firstCounter + body.count - 1);
  }

  /** Checks the response to opening a named producer. `before` is its number of committed batches at the request. */
  opened(producer: OpenedProducer, before: number): void {
    this.stats.producersOpened++;
    this.producers.checkOpenResponse(producer, before);
  }

  /** The number of a producer's committed batches. */
  batchesOf(producer: number): number {
    return this.producers.batchesOf(producer);
  }

  /** Checks a failed append. `before` is the producer's number of committed batches when this one was sent. */
  rejected(body: PackedBody, error: unknown, stamp: ProducerStamp = NO_PRODUCER, before = 0): void {
    const batch = this.batchOf(body);
    batch.inFlight--;
    if (!(error instanceof FlotillaError)) throw new Violation('errors have a code', String(error));
    if (error.code === 'OUTCOME_UNKNOWN') {
      batch.doubtful = true;
      this.stats.unknownOutcomes++;
      return;
    }
    if (stamp.producer !== 0 && SEQUENCE_REJECTIONS.has(error.code)) {
      this.stats.sequenceRefusals++;
      this.producers.refused(stamp, body, error, before);
    } else if (error.reason === 'EVENTS_ERASED' && batch.isAnsweringErased === true) {
      this.stats.conditionsBroken++;
    } else if (CONDITION_REJECTIONS.has(error.code)) {
      this.stats.conditionsBroken++;
      this.conditions.refused(body, error);
    } else if (!REJECTIONS.has(error.code) && error.reason !== 'STREAM_FULL') {
      throw new Violation('errors have a code', `a producer received ${error.code}: ${error.message}`);
    }
    if (batch.inFlight > 0 || batch.doubtful || batch.fate === 'acknowledged') return;
    batch.fate = 'refused';
    if (batch.place !== undefined)
      throw new Violation(
        'an unknown outcome is never reported as a failure',
        `a batch is committed at ${batch.place.firstCounter}, but its append failed with ${error.code}`,
      );
  }

  /** Allows the rejection of a response, because its job was erased. */
  answersErased(body: PackedBody): void {
    this.batchOf(body).isAnsweringErased = true;
  }

  private batchOf(body: PackedBody): Batch {
    const batch = this.batches.get(body.checksum);
    if (batch === undefined) throw new Violation('batches are atomic', 'response to an unknown batch');
    return batch;
  }
}

function placeText({ firstCounter, actor, index, term }: Proposed): string {
  return `${firstCounter}.${actor} in record ${index} of term ${term}`;
}

/** A read index must cover everything that was committed before the read started (Raft dissertation, section 6.4). */
export function requireFresh(committedAtStart: number, confirmed: LogIndex): void {
  if (confirmed < committedAtStart)
    throw new Violation(
      'consistent reads are linearizable',
      `a read was confirmed at ${confirmed}, but ${committedAtStart} was committed before it started`,
    );
}
