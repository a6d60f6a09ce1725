import { crc32 } from 'node:zlib';
import { actorId, counter, FlotillaError } from '../../../src/base/index.ts';
import { eventsOf, type PackedBody, type proto } from '../../../src/codecs/index.ts';
import {
  BATCH_HEADER_BYTES,
  formatEventId,
  readBatch,
  type StoredBatch,
  writeBatchHeader,
} from '../../../src/event/index.ts';

/** The log shared by the fake nodes of one cluster. Appends commit immediately. */
export class FakeLog {
  readonly batches: StoredBatch[] = [];
  incarnation = 'f'.repeat(32);
  private readonly listeners = new Set<() => void>();
  /** The receipts of each producer, by sequence. */
  private readonly producers = new Map<number, proto.Receipt[]>();

  get lastId(): string {
    const last = this.batches.at(-1)?.header;
    return last === undefined
      ? ''
      : formatEventId({ counter: counter(last.baseCounter + last.count - 1), actor: last.actor });
  }

  get nextCounter(): number {
    const last = this.batches.at(-1)?.header;
    return last === undefined ? 1 : last.baseCounter + last.count;
  }

  /** Deduplicates batches and rejects sequence gaps, like a real stream. */
  appendStamped(packed: PackedBody, actor: number, stamp: proto.ProducerStamp): proto.Receipt {
    const { producerId, sequence } = stamp;
    const known = this.producers.get(producerId) ?? [];
    if (sequence > known.length + 1)
      throw new FlotillaError(
        known.length === 0 ? 'PRODUCER_EXPIRED' : 'SEQUENCE_GAP',
        `batch ${sequence} is out of order`,
      );
    const receipt = known[sequence - 1] ?? this.append(packed, actor);
    known[sequence - 1] = receipt;
    this.producers.set(producerId, known);
    return receipt;
  }

  /** Expires all producers. */
  forget(): void {
    this.producers.clear();
  }

  append(packed: PackedBody, actor: number): proto.Receipt {
    const baseCounter = counter(this.nextCounter);
    const header = {
      flags: 0,
      actor: actorId(actor),
      count: packed.count,
      baseCounter,
      timestampMs: 1_700_000_000_000 + baseCounter,
      producer: 0,
      epoch: 0,
      sequence: 0,
      bodyLength: packed.body.byteLength,
      bodyChecksum: crc32(packed.body),
    };
    const bytes = Buffer.alloc(BATCH_HEADER_BYTES + packed.body.byteLength);
    writeBatchHeader(bytes, 0, header);
    bytes.set(packed.body, BATCH_HEADER_BYTES);
    const batch = readBatch(bytes, 0);
    if (batch === undefined) throw new Error('the fake wrote no batch');
    this.batches.push(batch);
    for (const listener of [...this.listeners]) listener();
    return {
      firstId: formatEventId({ counter: baseCounter, actor: header.actor }),
      lastId: this.lastId,
      count: packed.count,
      deadLetters: [],
      term: 1,
      logIndex: this.batches.length,
      replicas: 0,
      isDuplicate: false,
      timestampMs: header.timestampMs,
      incarnation: this.incarnation,
    };
  }

  /** All events' data as text, in order. */
  texts(): string[] {
    return this.batches.flatMap((batch) => eventsOf(batch).map((event) => Buffer.from(event.data).toString()));
  }

  changed(signal: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      const done = (): void => {
        this.listeners.delete(done);
        resolve();
      };
      this.listeners.add(done);
      signal.addEventListener('abort', done, { once: true });
    });
  }
}
