import { SerialQueue } from '../../async/index.ts';
import type { CheckpointNotes, ChunkNotes } from '../model/chunk-builder.ts';
import type { Delta, DeltaCatalogue, DeltaExtent, Piece } from './deltas.ts';
import type { HistoryObjects } from './history-objects.ts';
import { type HistoryState, tailOfStream } from './history-state.ts';
import { type HistoryView, withDelta } from './history-view.ts';

export interface NewPiece {
  readonly name: string;
  readonly incarnation: string;
  /** The index of a catalogue that lists the stream. */
  readonly catalogueIndex: number;
  readonly content: Buffer;
  readonly notes: ChunkNotes;
  readonly start: (CheckpointNotes & { readonly checkpoint: Uint8Array; readonly commitIndex: number }) | undefined;
}

/** An upload counts only once a delta refers to it, so an interrupted round loses about this much work. */
const UNRECORDED_MS = 2000;

/** Gathers the new data of a round into as few objects as possible, and uploads them one at a time. */
export class DeltaWriter {
  view: HistoryView;
  private readonly objects: HistoryObjects;
  private readonly utcMs: () => number;
  private readonly queue = new SerialQueue();
  private catalogues: DeltaCatalogue[] = [];
  private pieces: Piece[] = [];
  private body: Uint8Array[] = [];
  private bytes = 0;
  private recordedMs: number;
  /** Whether anything was added. */
  isUsed = false;
  /** The first error of the bucket, which ends the round. */
  failure: { readonly error: unknown } | undefined;

  constructor(objects: HistoryObjects, view: HistoryView, utcMs: () => number) {
    this.objects = objects;
    this.view = view;
    this.utcMs = utcMs;
    this.recordedMs = utcMs();
  }

  addCatalogue(catalogue: Omit<DeltaCatalogue, 'content'>, content: Uint8Array): void {
    this.isUsed = true;
    this.catalogues.push({ content: this.inline(content), ...catalogue });
  }

  /** The content may be reused once this resolves. */
  addPiece({ name, incarnation, catalogueIndex, content, notes, start }: NewPiece): Promise<void> {
    const { objects } = this;
    this.isUsed = true;
    return this.run(async () => {
      const isLarge = content.byteLength >= objects.objectBytes / 4;
      const upload = isLarge ? objects.newName('upload', notes.tail.index, catalogueIndex, incarnation) : undefined;
      if (upload !== undefined) await objects.put(upload, {}, [content]);
      const records = upload ? { object: upload.name, offset: 0, bytes: content.byteLength } : this.inline(content);
      const started = start && { start: { ...start, checkpoint: this.inline(start.checkpoint) } };
      this.pieces.push({ name, incarnation, records, ...notes, ...started });
      const isDue = isLarge && this.utcMs() - this.recordedMs >= UNRECORDED_MS;
      if (isDue || this.bytes >= objects.objectBytes) await this.write({});
    });
  }

  finish(rest: Pick<Delta, 'round' | 'erasures' | 'deleted'>): Promise<void> {
    return this.run(() => this.write(rest));
  }

  private run(task: () => Promise<void>): Promise<void> {
    return this.queue.run(async () => {
      if (this.failure !== undefined) throw this.failure.error;
      try {
        await task();
      } catch (error) {
        this.failure = { error };
        throw error;
      }
    });
  }

  private inline(content: Uint8Array): DeltaExtent {
    const extent = { offset: this.bytes, bytes: content.byteLength };
    this.body.push(Buffer.from(content));
    this.bytes += content.byteLength;
    return extent;
  }

  private async write(rest: Delta): Promise<void> {
    const { objects, catalogues, pieces, body, bytes } = this;
    const delta = { catalogues, pieces, ...endsOf(this.view.state, catalogues.at(-1)), ...rest };
    const name = objects.newName('delta', this.view.state.sequence + 1, this.utcMs());
    await objects.put(name, delta, body);
    this.view = await withDelta(objects, this.view, name, delta, bytes);
    this.catalogues = [];
    this.pieces = [];
    this.body = [];
    this.bytes = 0;
    this.recordedMs = this.utcMs();
  }
}

function endsOf({ streams, listed, lost }: HistoryState, catalogue: DeltaCatalogue | undefined): Pick<Delta, 'ends'> {
  if (catalogue === undefined || lost.length > 0) return {};
  const earlier = new Set(listed);
  const current = new Set(catalogue.listed);
  const deleted = streams.filter(({ incarnation }) => earlier.has(incarnation) && !current.has(incarnation));
  return { ends: Object.fromEntries(deleted.map((each) => [each.incarnation, tailOfStream(each).index])) };
}
