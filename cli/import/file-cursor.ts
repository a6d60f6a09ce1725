import { createHash } from 'node:crypto';
import { formatEventId } from '../../src/event/index.ts';
import type { Entry } from './input.ts';

/** The stored position of a named import of a file. */
export interface FileCursor {
  readonly line: number;
  readonly events: number;
  /** Of the events so far. Unlike a digest of the bytes, it survives saving the file with other quotes or line ends. */
  readonly digest: string;
  /** A checksum of the flags that shape the events. It only selects the message if the digest differs. */
  readonly flags: number;
  /** Distinguishes a step without events from the one before it. */
  readonly isEmpty?: true;
}

export function isFileCursor(cursor: unknown): cursor is FileCursor {
  return typeof cursor === 'object' && cursor !== null && ['line', 'events', 'digest'].every((key) => key in cursor);
}

/** Tracks the cursor while a file is read. The digest is stored, so its input must not change between releases. */
export class FilePosition {
  events = 0;
  private line = 0;
  private readonly flags: number;
  /** Two hashes, so that the result does not depend on how the events are split into calls. */
  private readonly fields = createHash('sha256');
  private readonly data = createHash('sha256');

  constructor(flags: number) {
    this.flags = flags;
  }

  advance(entries: readonly Entry[]): FileCursor {
    this.fields.update(entries.map(fieldsText).join(''));
    this.data.update(Buffer.concat(entries.map(({ event }) => event.data)));
    this.events += entries.length;
    this.line = entries.at(-1)?.line ?? this.line;
    const digest = this.fields.copy().update(this.data.copy().digest()).digest('base64url');
    return { line: this.line, events: this.events, digest, flags: this.flags };
  }
}

/** No field can contain a NUL. */
function fieldsText({ event }: Entry): string {
  const {
    namespace,
    type = '',
    contentType = '',
    occurredAt = '',
    tags = [],
    metadata,
    parentId,
    deliverAt,
    delayMs,
  } = event;
  const tagText = tags.length === 1 ? tags[0] : tags.toSorted().join('\n');
  const isUsual = !metadata?.size && (parentId ?? deliverAt ?? delayMs) === undefined;
  const rest = isUsual
    ? ''
    : JSON.stringify([[...(metadata ?? [])].sort(), parentId && formatEventId(parentId), deliverAt, delayMs]);
  return `${namespace}\0${type}\0${contentType}\0${occurredAt}\0${tagText}\0${event.data.length}\0${rest}\0`;
}
