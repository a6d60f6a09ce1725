import { randomBytes } from 'node:crypto';
import { UNNAMED_EPOCH } from '../../state-machines/stream/index.ts';
import type { OpenedProducer } from '../../stream/index.ts';

/**
 * Handles `OpenProducer` without a name. Nothing is written to the log, because an unnamed producer is registered by
 * its first batch.
 */
export function unnamedProducer(): OpenedProducer {
  const id = Number(BigInt.asUintN(53, randomBytes(8).readBigUInt64LE()));
  return { id: Math.max(1, id), epoch: UNNAMED_EPOCH, sequence: 0 };
}
