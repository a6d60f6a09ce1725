import { randomUUID } from 'node:crypto';
import { crc32 } from 'node:zlib';
import { actorId, counter, FlotillaError, invalidArgument, present } from '../../base/index.ts';
import { compressBody, type PackedBody, packBody, type proto } from '../../codecs/index.ts';
import { describeVersions, type EventId, type NewEvent, parseEventId } from '../../event/index.ts';
import type { ClientContext } from '../connection/client-context.ts';
import { Dropped } from './dropped.ts';
import { appendToImport, listImports } from './import-calls.ts';
import type { ImportOptions, ImportReceiver, ImportReport } from './import-types.ts';
import { Receivers, unacceptedReceivers } from './receivers.ts';
import { type Row, rowError, rowName } from './rows.ts';

/** Another run has changed the cursor. */
export class Overtaken extends Error {}

type Position = Pick<proto.NamedImport, 'cursor' | 'previousCursor' | 'revision' | 'count' | 'startChecksum'>;

/** The rejections that a single event can cause. */
const ROW_CODES: ReadonlySet<string> = new Set([
  'INVALID_ARGUMENT',
  'MESSAGE_TOO_LARGE',
  'PERMISSION_DENIED',
  'SCHEMA_VIOLATION',
]);

/** Stores the batches of one run, one at a time, and keeps its report. */
export class ImportWriter<Cursor> {
  private readonly context: ClientContext;
  readonly name: string;
  private readonly options: ImportOptions<Cursor>;
  private readonly dropped = new Dropped();
  private readonly named: ImportReceiver[] = [];
  private receivers: Receivers | undefined;
  private position: Position | undefined;
  private incarnation = '';
  private imported = 0;

  constructor(context: ClientContext, name: string, options: ImportOptions<Cursor>) {
    this.context = context;
    this.name = name;
    this.options = options;
  }

  get report(): ImportReport<Cursor> {
    const { imported, position } = this;
    const cursor: Cursor | undefined = position && JSON.parse(position.cursor);
    const total = position?.count ?? 0;
    return { imported, total, cursor, dropped: this.dropped.toRecord(), receivers: [...this.named] };
  }

  /** JSON text. Empty unless only the first row of the stored cursor is known to be imported. */
  get previousCursor(): string {
    return this.position?.previousCursor ?? '';
  }

  /** Records that the source has ended, so the stored cursor has no more rows. */
  async finish(): Promise<void> {
    if (!this.position?.previousCursor || this.options.dryRun === true) return;
    await this.send([], undefined, { ...this.position, previousCursor: '', revision: randomUUID() });
  }

  /** Fetches the stored position. */
  async load(): Promise<void> {
    const { context, name } = this;
    const { signal } = this.options;
    const listed = await listImports(context, name, signal, this.receivers === undefined);
    const { imports, incarnation } = listed;
    if (this.position !== undefined && imports.length === 0)
      throw new FlotillaError('NOT_FOUND', `import "${name}" was deleted during this run; a new run would start over`);
    [this.position] = imports;
    this.incarnation ||= incarnation;
    this.receivers ??= await Receivers.list(context, { signal }, listed);
  }

  /** Catches the two usual mistakes in a source: `>=` instead of `>`, and ignoring the cursor. */
  checkFirst({ cursor, events, dropped }: Row): void {
    const { position } = this;
    if (position === undefined || events.length + dropped.length === 0) return;
    if (cursor !== position.cursor && crc32(cursor) !== position.startChecksum) return;
    throw invalidArgument(
      `source: import "${this.name}" already has ${rowName(cursor)}; yield only the rows after the given cursor`,
    );
  }

  /**
   * Encodes a batch at once, and sends it if `previous` succeeds. If a node rejects a row, stores the rows before it
   * and throws.
   */
  async store(rows: readonly Row[], previous?: Promise<void>): Promise<void> {
    const first = present(rows[0], 'a batch has rows');
    const { cursor, previousCursor = '' } = rows.at(-1) ?? first;
    const events: NewEvent[] = [];
    for (const row of rows) for (const event of row.events) events.push(event);
    const plain = events.length === 0 ? undefined : packBody(events);
    const packed = plain && this.context.compression ? compressBody(plain) : plain;
    await previous;
    if (events.length === 0 && cursor === this.position?.cursor) return;
    await this.nameReceivers(events);
    const { count = 0, startChecksum = crc32(first.cursor) } = this.position ?? {};
    const next = { cursor, previousCursor, revision: randomUUID(), count: count + events.length, startChecksum };
    let firstId: EventId | undefined = { counter: counter(count + 1), actor: actorId(1) };
    try {
      if (this.options.dryRun !== true) firstId = await this.send(events, packed, next);
    } catch (error) {
      if (!(error instanceof FlotillaError && ROW_CODES.has(error.code))) throw error;
      const middle = middleOf(rows);
      if (middle === undefined) throw rowError(error, first);
      await this.store(rows.slice(0, middle));
      return await this.store(rows.slice(middle));
    }
    this.position = next;
    this.imported += events.length;
    this.acknowledge(rows, firstId);
    await this.options.onProgress?.(this.report);
  }

  private async nameReceivers(events: readonly NewEvent[]): Promise<void> {
    const found = this.receivers?.take(events) ?? [];
    if (found.length === 0) return;
    this.named.push(...found);
    const { onReceivers, dryRun } = this.options;
    const isAccepted = onReceivers !== undefined && (await onReceivers(found)) !== false;
    if (!isAccepted && dryRun !== true) throw unacceptedReceivers(this.name, found);
  }

  private async send(
    events: readonly NewEvent[],
    packed: PackedBody | undefined,
    next: Position,
  ): Promise<EventId | undefined> {
    const { context } = this;
    const response = await appendToImport(context, {
      stream: context.stream,
      incarnation: this.incarnation,
      name: this.name,
      expectedRevision: this.position?.revision ?? '',
      revision: next.revision,
      cursor: next.cursor,
      previousCursor: next.previousCursor,
      startChecksum: next.startChecksum,
      events: [],
      packed,
      versions: describeVersions(events),
    });
    if (response === undefined) throw new Overtaken();
    const { receipt } = response;
    if (receipt === undefined) return undefined;
    context.incarnation.acknowledged(receipt);
    this.dropped.add('dead letters', receipt.deadLetters.length);
    return parseEventId(receipt.firstId, 'receipt.first_id');
  }

  private acknowledge(rows: readonly Row[], firstId: EventId | undefined): void {
    let offset = 0;
    for (const { events, dropped, onStored } of rows) {
      for (const reason of dropped) this.dropped.add(reason);
      if (firstId === undefined || events.length === 0) continue;
      onStored?.({ counter: counter(firstId.counter + offset), actor: firstId.actor });
      offset += events.length;
    }
  }
}

/** The position at which to split a batch. Undefined if all rows share one cursor. */
function middleOf(rows: readonly Row[]): number | undefined {
  const starts = [...rows.keys()].filter((at) => at > 0 && rows[at]?.cursor !== rows[at - 1]?.cursor);
  return starts[starts.length >> 1];
}
