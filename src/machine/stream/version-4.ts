import { progressIn, savedBytesIn, schedulePartsIn } from '../../event/index.js';
import { traitsOf, VERSION_4 } from '../record-kinds.js';
import type { CommittedRecord } from '../state-machine.js';
import { decodeGroupChange, decodeProgress } from './consumer-groups.js';
import { marksLegacyRange } from './legacy/index.js';
import type { StreamMachine } from './stream-machine.js';
import type { Webhook } from './webhooks.js';

/** Whether release ad8c9e0 would reject or misread a record, so that a backup with it must not reach that release. */
export function recordNeedsVersion4(record: Pick<CommittedRecord, 'kind' | 'payload'>): boolean {
  const { kind, payload } = record;
  if (kind === 'events')
    return (
      savedBytesIn(payload) > 0 ||
      schedulePartsIn(payload).length > 0 ||
      progressIn(payload).some((body) => decodeProgress(body).deferred !== undefined)
    );
  if (kind === 'group') {
    const change = decodeGroupChange(payload);
    return 'isPaused' in change || ('webhook' in change && hasNewSettings(change.webhook));
  }
  return traitsOf(kind).since >= VERSION_4 || marksLegacyRange(record);
}

/** The same for the state in a checkpoint. */
export function stateNeedsVersion4({ isLegacy, groups, schedule, projections }: StreamMachine): boolean {
  if (isLegacy || schedule !== undefined || projections.length > 0) return true;
  return groups
    .all()
    .some(({ deferred, isPaused, webhook }) => deferred !== undefined || isPaused === true || hasNewSettings(webhook));
}

function hasNewSettings({ headers, uniqueIds }: Partial<Webhook> = {}): boolean {
  return headers !== undefined || uniqueIds !== undefined;
}
