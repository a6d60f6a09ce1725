import type { BackupSource, SourcePart } from '../../src/backup/bucket/backup-source.ts';
import { actorId, CounterSet, counter, FlotillaError, logIndex, term } from '../../src/base/index.ts';
import {
  EMPTY_LOG_TAIL,
  encodeCheckpoint,
  isSamePosition,
  type LogRecord,
  type LogTail,
  packBody,
  sealRecord,
  sha256Hex,
  tailAfter,
} from '../../src/codecs/index.ts';
import { BATCH_HEADER_BYTES, NO_PRODUCER, writeBatchHeader } from '../../src/event/index.ts';
import { BASELINE } from '../../src/operations/index.ts';
import type { RecordKind } from '../../src/state-machines/index.ts';
import {
  type Erased,
  encodeAncestry,
  erasureCommand,
  logBeginCommand,
  Removal,
} from '../../src/state-machines/stream/index.ts';
import { encodeLinks } from '../../src/stream/event-index/links/links.ts';
import { purgeRecord } from '../../src/stream/index.ts';
import { membershipOf, stateAfter } from '../storage/fixture.ts';

const ACTOR = actorId(1);

export interface Clock {
  nowMs: number;
}

export function idOf(text: string): string {
  return sha256Hex(Buffer.from(text)).slice(0, 32);
}

/** A stream's committed log, which is served as a node would: without deleted records, and with blanks. */
export class ModelStream {
  readonly name: string;
  readonly incarnation: string;
  /** The records as they were appended, after `forgotten`. */
  records: LogRecord[] = [];
  tail = EMPTY_LOG_TAIL;
  firstCounter = 1;
  failure: FlotillaError | undefined;
  private readonly clock: Clock;
  private forgotten = EMPTY_LOG_TAIL;
  private deletedThrough = 0;
  private hidden: Erased = Removal.NONE.before(logIndex(0));

  constructor(name: string, incarnation: string, clock: Clock) {
    this.name = name;
    this.incarnation = incarnation;
    this.clock = clock;
  }

  /** Appends one record per text. */
  append(...texts: string[]): void {
    for (const text of texts) {
      const { body, checksum } = packBody([{ namespace: `/${text.split(' ')[0]}`, data: Buffer.from(text) }]);
      const batch = Buffer.concat([Buffer.alloc(BATCH_HEADER_BYTES), body]);
      writeBatchHeader(batch, 0, {
        baseCounter: this.tail.nextCounter,
        count: 1,
        actor: ACTOR,
        timestampMs: this.clock.nowMs,
        flags: 0,
        bodyLength: body.byteLength,
        bodyChecksum: checksum,
        ...NO_PRODUCER,
      });
      this.seal('events', batch);
    }
  }

  addTag(event: number, tag: string): void {
    this.seal('tag-links', encodeLinks(new Map([[event, [tag]]]), undefined));
  }

  /** Returns the index of the erasure record. */
  erase(...erased: number[]): number {
    const { firstCounter, hidden } = this;
    const counters = CounterSet.of(erased);
    const rest = { events: erased.length, copies: 0, cancelled: [], account: '', reason: '', isLast: true };
    const part = { previous: hidden.through, counters, firstCounter, ...rest };
    this.seal('erasure', erasureCommand(ACTOR, part, this.tail.index).payload);
    const all = CounterSet.union([hidden.counters, counters, CounterSet.range(1, firstCounter - 1)]);
    this.hidden = Removal.NONE.with(all).before(this.tail.index);
    return this.tail.index;
  }

  /** Expires the events before a counter. Unless `deletes` is false, their records are gone at once. */
  retainFrom(first: number, deletes = true): void {
    if (first <= this.firstCounter) return;
    const kept = this.records.find(({ firstCounter, eventCount }) => firstCounter + eventCount > first);
    const index = kept === undefined ? this.tail.index : logIndex(kept.index - 1);
    this.seal('log-begin', logBeginCommand(ACTOR, { firstCounter: counter(first), index }).payload);
    this.firstCounter = first;
    if (deletes) this.deletedThrough = index;
  }

  /** Frees the records that a long simulation has uploaded. */
  forget(): void {
    this.forgotten = this.tail;
    this.records = [];
  }

  /** Starts with another stream's first records. A new incarnation continues after a gap, as after a restore. */
  inherit(parent: ModelStream, records: number = parent.tail.index): void {
    this.records = parent.records.slice(0, records);
    this.tail = parent.tailAt(records) ?? EMPTY_LOG_TAIL;
    if (parent.incarnation === this.incarnation) return;
    const payload = encodeAncestry({ parents: [parent.incarnation], gapStart: this.tail.nextCounter });
    this.seal('ancestry', payload, counter(this.clock.nowMs * 1000));
  }

  /** With `knownIndex`, it answers as a deposed leader that has committed only that many records. */
  async *read(after: LogTail | undefined, knownIndex?: number): AsyncGenerator<SourcePart> {
    if (this.failure !== undefined) throw this.failure;
    const from = after?.index ?? this.deletedThrough;
    const throughIndex = knownIndex ?? this.tail.index;
    const before = this.tailAt(from);
    if (from < this.deletedThrough) throw new FlotillaError('POSITION_REMOVED', 'deleted');
    if (knownIndex !== undefined && from > knownIndex) throw new FlotillaError('NOT_READY', 'behind');
    if (before === undefined || !isSamePosition(before, after ?? before))
      throw new FlotillaError('POSITION_MISMATCH', 'diverged');
    const origin = { incarnation: this.incarnation, before, membership: membershipOf(1), membershipIndex: logIndex(0) };
    const checkpoint = after ? undefined : encodeCheckpoint({ state: this.stateAt(from), ...origin });
    const confirmed = knownIndex === undefined;
    yield { kind: 'start', start: { throughIndex, confirmed, activeVersion: BASELINE.version, checkpoint } };
    const records = this.records.slice(from - this.forgotten.index, throughIndex - this.forgotten.index);
    const hides = knownIndex === undefined || this.hidden.through <= throughIndex;
    yield { kind: 'records', records: records.map((record) => (hides ? purgeRecord(record, this.hidden) : record)) };
  }

  stateAt(index: number): Uint8Array {
    return stateAfter(this.records.slice(0, index));
  }

  private tailAt(index: number): LogTail | undefined {
    const record = this.records[index - this.forgotten.index - 1];
    return index === this.forgotten.index ? this.forgotten : record && tailAfter(record);
  }

  private seal(kind: RecordKind, payload: Uint8Array, firstCounter = this.tail.nextCounter): void {
    const [eventCount, payloadBytes] = [kind === 'events' ? 1 : 0, payload.byteLength];
    const unsealed = { kind, term: term(1), eventCount, payloadBytes, appendedMs: this.clock.nowMs, firstCounter };
    const record = sealRecord(this.tail, unsealed, (target) => target.set(payload));
    this.records.push(record);
    this.tail = tailAfter(record);
  }
}

export class ModelCluster {
  readonly clusterId: string;
  readonly main: ModelStream;
  readonly streams = new Map<string, ModelStream>();
  /** By incarnation, including deleted streams. */
  readonly all = new Map<string, ModelStream>();
  users: readonly object[] = [];
  apiKeys: readonly object[] = [];
  /** The log index of group 0. It grows with each copy, as it does when a node reports its progress. */
  index = 0;
  private readonly clock: Clock;

  constructor(name: string, clock: Clock) {
    this.clusterId = idOf(name);
    this.clock = clock;
    this.main = this.create('default');
  }

  create(name: string): ModelStream {
    const stream = new ModelStream(name, idOf(`${this.clusterId} ${this.all.size}`), this.clock);
    this.streams.set(name, stream);
    this.all.set(stream.incarnation, stream);
    return stream;
  }

  /** The source of a deposed leader never learns of later changes. */
  source(isDeposed = false): BackupSource {
    const { clusterId, apiKeys, users, all } = this;
    const streams = [...this.streams.values()].map(({ name, incarnation }) => ({ name, incarnation, actorIds: [1] }));
    const known = isDeposed ? new Map([...all].map(([each, { tail }]) => [each, tail.index])) : undefined;
    const copy = { clusterId, index: ++this.index, confirmed: !isDeposed, streams, accounts: { apiKeys, users } };
    return {
      catalogues: [{ copy, takenMs: this.clock.nowMs }],
      isUnchanged: ({ incarnation }, index) => index >= (all.get(incarnation)?.tail.index ?? 0),
      readLog: ({ incarnation }, after) => (all.get(incarnation) ?? this.main).read(after, known?.get(incarnation)),
    };
  }
}
