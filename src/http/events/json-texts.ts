import { isUtf8 } from 'node:buffer';
import { FlotillaError, invalidArgument, LIMITS } from '../../base/index.ts';

export const JSON_TYPE = 'application/json';
/** One JSON text per line. */
export const NDJSON_TYPE = 'application/x-ndjson';

/** One JSON text from a body that contains several. */
export interface JsonText {
  readonly text: string;
  /** The one-based line number or array position. */
  readonly number: number;
  /** The number of body bytes that the text accounts for, including separators. */
  readonly bytes: number;
  /** Set for a run of blank lines, which are ignored. */
  readonly isBlank?: true;
}

const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const COMMA = 0x2c;
const LINE_FEED = 0x0a;
const OPENING_BRACKET = 0x5b;
const CLOSING_BRACKET = 0x5d;
const OPENING_BRACE = 0x7b;
const CLOSING_BRACE = 0x7d;
const SPACE = 0x20;
const isSpace = (byte: number): boolean => byte === SPACE || byte === LINE_FEED || byte === 0x0d || byte === 0x09;

/** Splits a streamed body into JSON texts that are parsed separately, so a large body never blocks the event loop. */
export interface JsonSplitter {
  /** Yields the texts that end in this chunk. Throws MESSAGE_TOO_LARGE if one is too long, or INVALID_ARGUMENT. */
  take(piece: Uint8Array): Generator<JsonText, void, void>;
  /** Yields the final text, if any, at the end of the body. */
  end(): Generator<JsonText, void, void>;
}

/** Accumulates the next text in one buffer, because a body may arrive one byte at a time. */
export class PendingText {
  private buffer = Buffer.allocUnsafe(PENDING_BYTES);
  private length = 0;
  /** The number of the last completed text. */
  number = 0;

  get isEmpty(): boolean {
    return this.length === 0;
  }

  /** Valid until the next {@link add}. */
  get bytes(): Buffer {
    return this.buffer.subarray(0, this.length);
  }

  /** Throws MESSAGE_TOO_LARGE if the text exceeds the event size limit. */
  add(piece: Uint8Array): void {
    const length = this.length + piece.byteLength;
    if (length > LIMITS.httpEventBytes)
      throw new FlotillaError(
        'MESSAGE_TOO_LARGE',
        `an event exceeds the HTTP limit of ${LIMITS.httpEventBytes} bytes of JSON; use gRPC`,
      );
    if (length > this.buffer.byteLength) {
      const { buffer } = this;
      this.buffer = Buffer.allocUnsafe(2 * length);
      buffer.copy(this.buffer, 0, 0, this.length);
    }
    this.buffer.set(piece, this.length);
    this.length = length;
  }

  /** Completes the text. `separators` is the number of delimiter bytes that follow it. */
  cut(separators = 0): JsonText {
    const { bytes } = this;
    if (!isUtf8(bytes)) throw invalidArgument(`body: is not UTF-8 in line or element ${this.number + 1}`);
    const text = { text: bytes.toString('utf8'), number: ++this.number, bytes: bytes.byteLength + separators };
    this.length = 0;
    if (this.buffer.byteLength > PENDING_BYTES) this.buffer = Buffer.allocUnsafe(PENDING_BYTES);
    return text;
  }
}

const PENDING_BYTES = 4096;

/** Splits NDJSON into lines. Consecutive blank lines yield one item, because they compress to almost nothing. */
export class LineSplitter implements JsonSplitter {
  private readonly pending = new PendingText();

  *take(piece: Uint8Array): Generator<JsonText, void, void> {
    for (let from = 0; from < piece.byteLength;) {
      const begin = this.pending.isEmpty ? this.skipBlank(piece, from) : from;
      if (begin > from) yield { text: '', number: this.pending.number, bytes: begin - from, isBlank: true };
      const end = piece.indexOf(LINE_FEED, begin);
      this.pending.add(piece.subarray(begin, end === -1 ? undefined : end));
      if (end === -1) return;
      yield this.pending.cut(1);
      from = end + 1;
    }
  }

  *end(): Generator<JsonText, void, void> {
    if (!this.pending.isEmpty) yield this.pending.cut();
  }

  /** Returns the position of the next non-whitespace byte, counting the lines that it skips. */
  private skipBlank(piece: Uint8Array, from: number): number {
    let at = from;
    for (let byte = piece[at]; byte !== undefined && isSpace(byte); byte = piece[++at])
      if (byte === LINE_FEED) this.pending.number++;
    return at;
  }
}

/** Yields a single JSON value, or the elements of an array. Other syntax errors are left to `JSON.parse`. */
export class ValueSplitter implements JsonSplitter {
  private readonly pending = new PendingText();
  /** The number of open brackets and braces, including the outer array. */
  private depth = 0;
  private state: 'before' | 'value' | 'elements' | 'behind' = 'before';
  private inString = false;
  private escaped = false;
  /** Whether an array element has started, or must follow because of a comma. */
  private isExpected = false;

  *take(piece: Uint8Array): Generator<JsonText, void, void> {
    const { length } = piece;
    let from = 0;
    for (let at = 0; at < length && this.state !== 'value'; at++) {
      if (this.inString) at = this.skipString(piece, at);
      const byte = piece[at] ?? SPACE;
      if (!isSpace(byte)) {
        const isEnd = this.onByte(byte);
        if (isEnd === undefined) continue;
        if (isEnd) {
          this.pending.add(piece.subarray(from, at));
          yield this.pending.cut(1);
        }
        from = at + 1;
      }
    }
    if (this.state !== 'behind') this.pending.add(piece.subarray(from));
  }

  *end(): Generator<JsonText, void, void> {
    if (this.state === 'elements') throw invalidArgument('body: unterminated array');
    if (this.state !== 'behind') yield this.pending.cut();
  }

  /** Returns the position after the closing quote, or the end of the chunk. This fast path covers most of a body. */
  private skipString(piece: Uint8Array, from: number): number {
    let { escaped } = this;
    const { length } = piece;
    for (let at = from; at < length; at++) {
      const byte = piece[at];
      if (escaped) escaped = false;
      else if (byte === BACKSLASH) escaped = true;
      else if (byte === QUOTE) {
        this.inString = false;
        this.escaped = false;
        return at + 1;
      }
    }
    this.escaped = escaped;
    return length;
  }

  /** Returns true if a text ends before this byte, false for another delimiter, and undefined inside a text. */
  private onByte(byte: number): boolean | undefined {
    if (this.state === 'behind') throw invalidArgument('body: unexpected data after the array');
    if (this.state === 'before') {
      this.state = byte === OPENING_BRACKET ? 'elements' : 'value';
      this.depth = 1;
      return this.state === 'elements' ? false : undefined;
    }
    if (this.depth === 1 && byte === COMMA) {
      this.isExpected = true;
      return true;
    }
    if (this.depth === 1 && byte === CLOSING_BRACKET) {
      this.state = 'behind';
      return this.isExpected;
    }
    this.isExpected = true;
    if (byte === QUOTE) this.inString = true;
    else if (byte === OPENING_BRACKET || byte === OPENING_BRACE) this.depth++;
    else if ((byte === CLOSING_BRACKET || byte === CLOSING_BRACE) && --this.depth === 0)
      throw invalidArgument('body: unmatched closing brace');
    return undefined;
  }
}
