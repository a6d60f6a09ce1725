import { setImmediate as turn } from 'node:timers/promises';
import { invalidArgument, LIMITS, messageOf } from '../../base/index.ts';
import { clientClosed, onAbort, pause, throwIfAborted } from '../connection/signals.ts';
import { optionsCheck } from '../options/option-check.ts';
import { CursorOrder } from './cursor-order.ts';
import type { ImportOptions, ImportReport, ImportRow, ImportSource } from './import-types.ts';
import { ImportWriter, Overtaken } from './import-writer.ts';
import { RowBuffer } from './row-buffer.ts';
import { checkImportName, checkSource, cursorOf, encodeRow, type ImportTarget, openSource, rowName } from './rows.ts';

const checkOptions = optionsCheck<ImportOptions>({
  dryRun: 'boolean',
  onProgress: 'function',
  onReceivers: 'function',
  signal: 'signal',
});

/** A source that never waits would keep the event loop from sending the previous batch. */
const BYTES_PER_TURN = 16 * 1024;
/** Writing a request takes several turns. Without a pause, the node would idle while the next rows are read. */
const TURNS_PER_REQUEST = 8;

export async function runImport<Cursor, Input>(
  target: ImportTarget<Input>,
  name: string,
  source: ImportSource<Cursor, Input>,
  options: ImportOptions<Cursor>,
): Promise<ImportReport<Cursor>> {
  checkImportName(name);
  checkSource(source);
  checkOptions(options, 'options', target.context.stream);
  const writer = new ImportWriter(target.context, name, options);
  // Each repetition means that another run has made progress.
  for (;;) {
    await writer.load();
    try {
      await new SourcePass(target, writer).run(source, options.signal);
      await writer.finish();
      return writer.report;
    } catch (error) {
      if (!(error instanceof Overtaken)) throw error;
    }
  }
}

/** One call of the source. It collects the next batch while the previous one is in flight. */
class SourcePass<Cursor, Input> {
  private readonly target: ImportTarget<Input>;
  private readonly writer: ImportWriter<Cursor>;
  private readonly buffer: RowBuffer;
  private readonly failed = new AbortController();
  /** The last batch, until it is stored. If it fails, the rejected promise stays, so that no later batch is sent. */
  private storing: Promise<void> | undefined;
  /** A source may use `event` for each of a row's events, so only the other forms are known to be whole. */
  private isLastRowWhole = false;
  private isFirstRow = true;
  private isStopped = false;
  /** How long the source has been working on its next row. Undefined while none is requested. */
  private idleMs: number | undefined;

  constructor(target: ImportTarget<Input>, writer: ImportWriter<Cursor>) {
    this.target = target;
    this.writer = writer;
    this.buffer = new RowBuffer(JSON.stringify(writer.report.cursor ?? null));
  }

  async run(source: ImportSource<Cursor, Input>, signal: AbortSignal | undefined): Promise<void> {
    const { closing } = this.target.context;
    const ended = new AbortController();
    const timer = setInterval(() => this.onTimer(), LIMITS.importLingerMs);
    const stopped = new Promise<void>((resolve) => {
      onAbort([signal, closing, this.failed.signal, ended.signal], () => {
        this.isStopped = true;
        clearInterval(timer);
        resolve();
      });
    });
    const reading = this.read(source);
    const end = (): void => ended.abort();
    reading.then(end, end);
    await stopped;
    // Let the source run its `finally` blocks, unless it hangs.
    await pause(LIMITS.importIdleMs, [ended.signal]);
    if (this.isLastRowWhole) this.buffer.closeIfCursorsAreUnique();
    await this.flush();
    throwIfAborted(signal);
    if (closing.aborted) throw clientClosed();
    await reading;
  }

  private async read(source: ImportSource<Cursor, Input>): Promise<void> {
    const { buffer, writer } = this;
    const order = new CursorOrder(writer.report.cursor);
    let bytes = 0;
    const rows = writer.previousCursor ? this.resume(source) : await openSource(source, writer.report.cursor);
    for await (const given of rows) {
      if (this.isStopped) return;
      this.idleMs = undefined;
      const cursor = cursorOf(given);
      buffer.begin(cursor);
      const row = encodeRow(this.target, given, cursor, { isStrict: true });
      if (this.isFirstRow) writer.checkFirst(row);
      this.isFirstRow = false;
      const disorder = order.advance(given.cursor);
      if (disorder !== undefined) {
        // The unsent rows would move the cursor past this one.
        buffer.discard();
        throw disorder;
      }
      buffer.add(row);
      this.isLastRowWhole = given.event === undefined;
      if (buffer.isFull) await this.sendNext();
      if (given.waits === true) {
        buffer.close();
        await this.flush();
      }
      bytes += row.bytes;
      if (bytes >= BYTES_PER_TURN) bytes = await turn(0);
      if (this.isStopped) return;
      this.idleMs = 0;
    }
    // A source that watches the signal may have returned in the middle of a cursor.
    if (!this.isStopped) buffer.close();
  }

  /**
   * Yields the rows after the first one of the stored cursor, by reading from the previous cursor. If the source no
   * longer has that row, as with a queue, it continues after the stored cursor.
   */
  private async *resume(source: ImportSource<Cursor, Input>): AsyncGenerator<ImportRow<Cursor, Input>> {
    const { name, previousCursor, report } = this.writer;
    const stored = JSON.stringify(report.cursor);
    try {
      for await (const row of await openSource(source, JSON.parse(previousCursor) ?? undefined)) {
        if (!this.isFirstRow) yield row;
        else if (cursorOf(row) === stored) this.buffer.begin(stored);
        else break;
        this.isFirstRow = false;
      }
    } catch (error) {
      if (!this.isFirstRow || this.isStopped) throw error;
      throw invalidArgument(
        `source: import "${name}" was interrupted at ${rowName(stored)}, which the source failed to repeat ` +
          `(${messageOf(error)}); run it again. If the source can never repeat the row, and no other row has that ` +
          'cursor, let it start with { cursor, events: [] } for the row',
        { cause: error },
      );
    }
    if (this.isFirstRow && !this.isStopped) yield* await openSource(source, report.cursor);
  }

  private onTimer(): void {
    if (this.idleMs === undefined) return;
    this.idleMs += LIMITS.importLingerMs;
    if (this.isLastRowWhole || this.idleMs >= LIMITS.importIdleMs) this.buffer.closeIfCursorsAreUnique();
    if (this.storing === undefined) this.send();
  }

  private async flush(): Promise<void> {
    this.send();
    await this.storing;
  }

  private async sendNext(): Promise<void> {
    const previous = this.storing;
    this.send();
    await previous;
    for (let turns = 0; turns < TURNS_PER_REQUEST; turns++) await turn();
  }

  private send(): void {
    if (!this.buffer.hasClosedRows) return;
    const storing = this.writer.store(this.buffer.takeClosed(), this.storing);
    const onStored = (): void => {
      if (this.storing === storing) this.storing = undefined;
    };
    this.storing = storing;
    storing.then(onStored, () => this.failed.abort());
  }
}
