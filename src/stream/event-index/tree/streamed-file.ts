import { present } from '../../../base/index.ts';
import type { IndexFolder, IndexOutput } from './folder.ts';

/** Keeps a call of `IndexFolder.write` open for several appends. End it with `finish` or `abandon`. */
export class StreamedFile {
  /** The size so far. */
  bytes = 0;
  /** Rejects if the file cannot be created. */
  private readonly opened: Promise<IndexOutput | undefined>;
  private readonly filled = Promise.withResolvers<{ readonly failure: unknown } | undefined>();
  private readonly stored: Promise<void>;

  /** Call {@link append} at once, because it reports a failure to create the file. */
  constructor(folder: Pick<IndexFolder, 'write'>, name: string) {
    const output = Promise.withResolvers<IndexOutput>();
    this.stored = folder.write(name, async (opened) => {
      output.resolve(opened);
      const outcome = await this.filled.promise;
      if (outcome !== undefined) throw outcome.failure;
    });
    this.opened = Promise.race([output.promise, this.stored.then(() => undefined)]);
  }

  async append(content: Uint8Array): Promise<void> {
    const output = present(await this.opened, 'the file was stored before it was filled');
    try {
      output.write(content, this.bytes);
    } catch (error) {
      // The folder translates the disk's errors.
      await this.abandon(error);
    }
    this.bytes += content.byteLength;
  }

  /** Fsyncs and closes the file. */
  finish(): Promise<void> {
    this.filled.resolve(undefined);
    return this.stored;
  }

  /** Closes the file, and then rejects. */
  abandon(failure: unknown): Promise<void> {
    this.filled.resolve({ failure });
    return this.stored;
  }
}
