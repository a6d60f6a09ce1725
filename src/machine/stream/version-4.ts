import { progressIn } from '../../event/index.js';
import { traitsOf, VERSION_4 } from '../record-kinds.js';
import type { CommittedRecord } from '../state-machine.js';
import { decodeGroupChange, decodeProgress } from './consumer-groups.js';
import { marksLegacyRange } from './legacy/index.js';
import type { StreamMachine } from './stream-machine.js';

/** Whether release ad8c9e0 would reject or misread a record, so that a backup with it must not reach that release. */
export function recordNeedsVersion4(record: Pick<CommittedRecord, 'kind' | 'payload'>): boolean {
  const { kind, payload } = record;
  if (kind === 'events') return progressIn(payload).some((body) => decodeProgress(body).deferred !== undefined);
  if (kind === 'group') return 'isPaused' in decodeGroupChange(payload);
  return traitsOf(kind).since >= VERSION_4 || marksLegacyRange(record);
}

/** The same for the state in a checkpoint. */
export function stateNeedsVersion4({ isLegacy, groups }: StreamMachine): boolean {
  return isLegacy || groups.all().some(({ deferred, isPaused }) => deferred !== undefined || isPaused === true);
}
