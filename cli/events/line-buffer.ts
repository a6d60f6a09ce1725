import { FlotillaError } from '../../src/base/index.ts';

/** Holds the incomplete line at the end of the input so far. */
export class LineBuffer {
  private readonly maxBytes: number;
  private parts: Uint8Array[] = [];
  private bytes = 0;

  constructor(maxBytes: number) {
    this.maxBytes = maxBytes;
  }

  /** Returns the lines that a chunk completes, without the last line break. */
  take(chunk: Uint8Array, lineBreak: string): Buffer | undefined {
    const end = chunk.lastIndexOf(lineBreak.charCodeAt(0));
    const lines = end < 0 ? undefined : Buffer.concat([...this.parts.splice(0), chunk.subarray(0, end)]);
    this.parts.push(chunk.subarray(end + 1));
    this.bytes = (end < 0 ? this.bytes : 0) + chunk.length - end - 1;
    return lines;
  }

  /** Throws MESSAGE_TOO_LARGE if the incomplete line is too long. Its last byte may be the `\r` of a line end. */
  checkLength(lineNumber: number): void {
    if (this.bytes > this.maxBytes + 1)
      throw new FlotillaError('MESSAGE_TOO_LARGE', `line ${lineNumber} is longer than ${this.maxBytes} bytes`);
  }

  /** The last line, if it has no line break. */
  end(): Buffer | undefined {
    return this.bytes === 0 ? undefined : Buffer.concat(this.parts);
  }
}
