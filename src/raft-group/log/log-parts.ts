import { LIMITS, type LogIndex, logIndex } from '../../base/index.ts';
import { encodeCheckpoint, sha256Hex } from '../../codecs/index.ts';
import type { LogCopies, LogPart } from '../ports.ts';

/**
 * Yields one round of a copy: the records after `after`, and then the checkpoint at which they end. Yields nothing if
 * no checkpoint is stored up to `through`, which must be committed.
 */
export async function* partsOfRound(copies: LogCopies, after: LogIndex, through: LogIndex): AsyncGenerator<LogPart> {
  const round = await copies.roundEnd(after, through);
  if (round === undefined) return;
  const { checkpoint, isLast } = round;
  for (let last = after; last < checkpoint.before.index;) {
    const read = await copies.readBlocks(logIndex(last + 1), checkpoint.before.index);
    last = read.last;
    yield read.blocks;
  }
  const whole = encodeCheckpoint(checkpoint);
  for (let offset = 0; offset < whole.byteLength; offset += LIMITS.snapshotChunkBytes) {
    const data = whole.subarray(offset, offset + LIMITS.snapshotChunkBytes);
    const digest = offset + data.byteLength === whole.byteLength ? sha256Hex(whole) : '';
    yield { kind: 'checkpoint', data, digest, isLast };
  }
}
