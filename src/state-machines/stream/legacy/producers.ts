import { asciiBytes, ByteSink, present } from '../../../base/index.ts';
import type { BatchHeader } from '../../../event/index.ts';
import type { KnownBatch } from '../known-batches.ts';
import { type OpenProducer, type ProducerState, ProducerTable } from '../producers.ts';

// These values are part of the stored format of 0.1.0a and must not follow LIMITS.
const MAX_PRODUCERS = 512;
const MAX_BATCHES = 16;
const MAX_IDLE_MS = 7 * 24 * 60 * 60 * 1000;

type Batch = readonly [
  count: number,
  firstCounter: number,
  actor: number,
  index: number,
  term: number,
  bodyLength: number,
  bodyChecksum: number,
];

type EncodedProducer = readonly [
  id: number,
  name: string,
  epoch: number,
  openedAs: number,
  usedMs: number,
  sequence: number,
  batches: readonly Batch[],
];

interface Producer extends ProducerState {
  readonly batches: readonly Batch[];
}

/**
 * The producer table of release 0.1.0a. Members hold that release's checkpoints at different indexes, so a replay must
 * reproduce its results exactly, including evictions.
 */
export class LegacyProducers {
  /** By id, least recently used first. */
  private readonly producers = new Map<number, Producer>();

  constructor(encoded: readonly EncodedProducer[] = []) {
    for (const [id, name, epoch, openedAs, usedMs, sequence, batches] of encoded)
      this.use({ id, name, epoch, openedAs, usedMs, sequence, batches });
  }

  /** The value of `producers` in a legacy checkpoint, which omits an empty table. */
  encoded(): EncodedProducer[] | undefined {
    if (this.producers.size === 0) return undefined;
    return this.all.map(({ id, name, epoch, openedAs, usedMs, sequence, batches }) => {
      return [id, name, epoch, openedAs, usedMs, sequence, batches];
    });
  }

  open({ id, name }: OpenProducer, usedMs: number): void {
    const { all } = this;
    const known = name === '' ? undefined : all.find((producer) => producer.name === name);
    if (known !== undefined) this.use({ ...known, epoch: known.epoch + 1, openedAs: id, usedMs });
    else if (!this.producers.has(id)) this.use({ id, name, epoch: 1, openedAs: id, usedMs, sequence: 0, batches: [] });
    if (this.producers.size <= MAX_PRODUCERS) return;
    const evicted = all.find((producer) => producer.name === '') ?? present(all[0], 'no producer to evict');
    this.producers.delete(evicted.id);
  }

  appended(header: BatchHeader, { index, term }: Pick<KnownBatch, 'index' | 'term'>, usedMs: number): void {
    const { producer, epoch, sequence, count, baseCounter, actor, bodyLength, bodyChecksum } = header;
    const known = this.producers.get(producer);
    if (known?.epoch !== epoch || known.sequence + 1 !== sequence) return;
    const batch: Batch = [count, baseCounter, actor, index, term, bodyLength, bodyChecksum];
    this.use({ ...known, usedMs, sequence, batches: [...known.batches, batch].slice(-MAX_BATCHES) });
  }

  expire(timeMs: number): void {
    for (const { id, usedMs } of this.producers.values()) {
      if (timeMs - usedMs <= MAX_IDLE_MS) return;
      this.producers.delete(id);
    }
  }

  /**
   * Converts the producers to the current table format. An unnamed producer without batches is left out, and registers
   * again with its first batch.
   */
  converted(): ProducerTable {
    const named = this.all.filter(({ name }) => name !== '');
    const unnamed = this.all.filter(({ name, sequence }) => name === '' && sequence > 0);
    const sink = new ByteSink(1024);
    const forgottenIndex = 0;
    sink.varint(forgottenIndex);
    sink.varint(named.length);
    for (const producer of named) {
      sink.prefixed(asciiBytes(producer.name));
      sink.varint(producer.openedAs);
      sink.varint(producer.epoch);
      writeRow(sink, producer, 0);
    }
    for (const [position, producer] of unnamed.entries()) writeRow(sink, producer, unnamed[position - 1]?.usedMs ?? 0);
    return ProducerTable.decode(sink.bytes);
  }

  private get all(): Producer[] {
    return [...this.producers.values()];
  }

  private use(producer: Producer): void {
    this.producers.delete(producer.id);
    this.producers.set(producer.id, producer);
  }
}

function writeRow(sink: ByteSink, { id, usedMs, sequence, batches }: Producer, previousMs: number): void {
  for (const value of [id, usedMs - previousMs, sequence, batches.length]) sink.varint(value);
  for (const [count, firstCounter, actor, index, term, bodyLength, bodyChecksum] of batches) {
    for (const value of [firstCounter, index, term, count, actor, bodyLength]) sink.varint(value);
    sink.uint32(bodyChecksum);
  }
}
