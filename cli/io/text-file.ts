import { closeSync, openSync, readSync } from 'node:fs';
import { invalidArgument, LIMITS } from '../../src/base/index.ts';
import { decodeText } from '../../src/codecs/text/index.ts';

/** Reads a file in UTF-8 or, with a byte order mark, UTF-16. Reads at most `maxBytes`, even from a device. */
export function readTextFile(path: string, maxBytes: number = LIMITS.eventDataBytesMax): string {
  const buffer = Buffer.allocUnsafe(maxBytes + 1);
  const file = openSync(path, 'r');
  try {
    let length = 0;
    for (let read = 1; read > 0 && length < buffer.length; length += read)
      read = readSync(file, buffer, length, buffer.length - length, null);
    if (length > maxBytes) throw invalidArgument(`${path}: exceeds the size limit of ${maxBytes} bytes`);
    // The YAML parser does not end a comment at a lone CR, and would skip the rest of the file.
    return decodeText(buffer.subarray(0, length), path).replace(/\r(?!\n)/g, '\n');
  } finally {
    closeSync(file);
  }
}
