import { createReadStream, fstatSync, ReadStream, statSync } from 'node:fs';
import { stat } from 'node:fs/promises';
import type { Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { FlotillaError } from '../../src/base/index.ts';
import { bytesUntil, openInput } from '../events/lines.ts';

/** A file that has not grown for this long is considered complete. */
const SETTLED_MS = 1000;

/** A file, pipe or stdin. */
export class InputFile {
  /** Undefined unless the input is a regular file. */
  private readonly path: string | undefined;
  /** Whether it is a regular file, which may be redirected to stdin. */
  private readonly isSeekable: boolean;
  private unread: Readable | undefined;
  private readBytes = 0;

  private constructor(path: string | undefined, isSeekable: boolean, source: Readable) {
    this.path = path;
    this.isSeekable = isSeekable;
    this.unread = source;
  }

  static async open(path: string | undefined): Promise<InputFile> {
    const source = await openInput(path);
    if (!(source instanceof ReadStream)) return new InputFile(undefined, false, source);
    return new InputFile(path, (path === undefined ? fstatSync(0) : statSync(path)).isFile(), source);
  }

  /** Returns a second reader of a regular file. It reads by position, so that it does not move the first. */
  reopen(): InputFile | undefined {
    const { path } = this;
    if (!this.isSeekable) return undefined;
    const source =
      path === undefined
        ? createReadStream('', { fd: 0, start: 0, autoClose: false })
        : createReadStream(path, { start: 0 });
    return new InputFile(path, true, source);
  }

  /** Reads from the start. An abort throws, so that a partial line is never taken for the last one. */
  async *chunks(signal: AbortSignal): AsyncGenerator<Uint8Array> {
    const source = this.unread ?? (this.path === undefined ? undefined : createReadStream(this.path));
    if (source === undefined)
      throw new FlotillaError('CONDITION_FAILED', 'another run has advanced this import; run it again to continue');
    this.unread = undefined;
    this.readBytes = 0;
    for await (const chunk of bytesUntil(signal, source)) {
      this.readBytes += chunk.length;
      yield chunk;
    }
    signal.throwIfAborted();
  }

  /** Call it after reading to the end. */
  async isGrowing(): Promise<boolean> {
    if (this.path === undefined) return false;
    const ageMs = Date.now() - (await stat(this.path)).mtimeMs;
    if (ageMs < SETTLED_MS) await sleep(SETTLED_MS - Math.max(0, ageMs));
    return (await stat(this.path)).size > this.readBytes;
  }
}
