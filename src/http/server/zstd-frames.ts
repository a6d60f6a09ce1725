/**
 * Finds the frame boundaries of a zstd body (RFC 8878). The decoder of older Node.js versions silently stops after the
 * first frame and accepts a truncated one, so each frame gets a separate decoder and its end is checked here.
 */

/** A body does not match its content encoding. It has a code like the errors of zlib. */
export class EncodingError extends Error {
  readonly code = 'Z_DATA_ERROR';
}

/** Yields each frame as a sequence of chunks. Read a frame to its end before requesting the next. */
export async function* zstdFrames(body: AsyncIterator<Buffer>): AsyncGenerator<AsyncIterable<Buffer>, void, void> {
  let rest: Buffer = Buffer.alloc(0);

  async function hasMore(): Promise<boolean> {
    while (rest.length === 0) {
      const { done, value } = await body.next();
      if (done === true) return false;
      rest = value;
    }
    return true;
  }

  async function* frame(): AsyncGenerator<Buffer, void, void> {
    const layout = frameLayout();
    let step = layout.next();
    // The offset in `rest` of the next byte to read, or of the end of the frame once the layout is done.
    let at = 0;
    while (step.done !== true || at > 0) {
      if (!(await hasMore())) throw new EncodingError('unexpected end of file');
      while (step.done !== true && at < rest.length) {
        step = layout.next(rest.readUInt8(at));
        at += 1 + step.value;
      }
      const piece = rest.subarray(0, at);
      rest = rest.subarray(piece.length);
      at -= piece.length;
      yield piece;
    }
  }

  do yield frame();
  while (await hasMore());
}

/** Yields a number of bytes to skip and receives the byte after them. */
type Scan = Generator<number, number, number>;

const MAGIC = 0xfd2fb528;
const SKIPPABLE_MAGIC = 0x184d2a50;
const RUN_LENGTH_BLOCK = 1;

/** Reads the headers of one frame, and returns the number of bytes that follow the last header. */
function* frameLayout(): Scan {
  const magic = yield* littleEndian(4);
  if (magic >>> 4 === SKIPPABLE_MAGIC >>> 4) return yield* littleEndian(4);
  if (magic !== MAGIC) throw new EncodingError('not a zstd frame');
  const descriptor = yield 0;
  const isSingleSegment = (descriptor & 0x20) !== 0;
  const windowBytes = isSingleSegment ? 0 : 1;
  const dictionaryBytes = (1 << (descriptor & 3)) >> 1;
  const sizeBytes = descriptor >> 6 === 0 && !isSingleSegment ? 0 : 1 << (descriptor >> 6);
  const checksumBytes = (descriptor & 4) === 0 ? 0 : 4;
  for (let skipped = windowBytes + dictionaryBytes + sizeBytes; ; ) {
    const block = yield* littleEndian(3, skipped);
    skipped = ((block >> 1) & 3) === RUN_LENGTH_BLOCK ? 1 : block >> 3;
    if ((block & 1) === 1) return skipped + checksumBytes;
  }
}

function* littleEndian(bytes: number, skipped = 0): Scan {
  let value = yield skipped;
  for (let at = 1; at < bytes; at++) value += (yield 0) * 256 ** at;
  return value;
}
