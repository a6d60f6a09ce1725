import { ByteSink } from '../../../base/index.ts';
import { type BodyReader, eventIn, type LogRecord, writeRow, writeRowNamespace } from '../../../codecs/index.ts';
import type { StoredBatch } from '../../../event/index.ts';
import { type EventSink, writeRowsPosting } from './posting.ts';

/** A key in three parts, and its events in ascending order. */
interface CopiedKey {
  readonly key: string;
  readonly second: string;
  readonly third: string;
  readonly counters: readonly number[];
}

type BatchLookup = (counter: number) => { readonly stored: StoredBatch; readonly body: BodyReader };

const rows = new ByteSink();

/**
 * Writes the postings that hold copies of one record's events. It encodes each event once, and takes its bytes from
 * that posting for the other keys. The tags of an event share a posting if they have no other event in the record.
 */
export class RecordCopies {
  private readonly record: LogRecord;
  private readonly sink: EventSink;
  private readonly batchOf: BatchLookup;
  /** By position in the record, the offset of an event's last row in the sink's output, and its size or else 0. */
  private readonly starts: number[];
  private readonly sizes: number[];
  /** The event of the last posting that held only one, with its namespace, and the end of that posting. */
  private soleCounter = 0;
  private soleEnd = 0;
  private output: ByteSink | undefined;

  constructor(record: LogRecord, sink: EventSink, batchOf: BatchLookup) {
    this.record = record;
    this.sink = sink;
    this.batchOf = batchOf;
    this.starts = new Array<number>(record.eventCount).fill(0);
    this.sizes = new Array<number>(record.eventCount).fill(0);
  }

  write({ key, second, third, counters }: CopiedKey, withNamespaces: boolean): void {
    const { record, sink, starts, sizes } = this;
    const sole = withNamespaces && counters.length === 1 ? counters[0] : undefined;
    if (sole === this.soleCounter && this.output?.byteLength === this.soleEnd) {
      sink.repeat(key, second, third);
      return;
    }
    const output = sink.open(key, second, third);
    let namespace: string | undefined;
    rows.clear();
    for (const counter of counters) {
      const { stored, body } = this.batchOf(counter);
      const position = counter - stored.header.baseCounter;
      if (withNamespaces && body.namespaceOf(position) !== namespace) {
        namespace = body.namespaceOf(position);
        writeRowNamespace(rows, namespace);
      }
      const at = counter - record.firstCounter;
      const start = starts[at] ?? 0;
      const size = sizes[at] ?? 0;
      const offset = rows.byteLength;
      if (size > 0) rows.append(output.memory, start, start + size);
      else writeRow(rows, eventIn(stored, body, position));
      starts[at] = offset;
      sizes[at] = rows.byteLength - offset;
    }
    writeRowsPosting(output, { index: record.index, count: counters.length }, rows);
    const rowsStart = output.byteLength - rows.byteLength;
    for (const counter of counters) {
      const at = counter - record.firstCounter;
      starts[at] = rowsStart + (starts[at] ?? 0);
    }
    this.output = output;
    this.soleCounter = sole ?? 0;
    this.soleEnd = output.byteLength;
  }
}
