import { FIRST_VERSION, VERSION_4, VERSION_5, VERSION_6, VERSION_7, VERSION_8 } from '../../base/index.js';
import {
  hasOccurrences,
  hasTags,
  isQuery,
  keysIn,
  originalDigestsIn,
  progressIn,
  savedBytesIn,
  schedulePartsIn,
  someBodyIn,
} from '../../event/index.js';
import { traitsOf } from '../record-kinds.js';
import type { CommittedRecord } from '../state-machine.js';
import { isPurgedSnapshot } from './aggregate-snapshots.js';
import { decodeChannelChange, type StoredFilter } from './channels.js';
import { decodeLogBegin, decodeSettings } from './commands.js';
import { decodeGroupChange, decodeProgress } from './consumers/group-records.js';
import type { GroupSettings } from './consumers/group-state.js';
import { hasHashes } from './consumers/namespace-cursors.js';
import type { Webhook } from './consumers/webhooks.js';
import { importStepsIn } from './imports.js';
import { marksLegacyRange } from './legacy/index.js';
import { decodeProjectionChange, isReplaying, isTracked } from './projections/projections.js';
import type { StreamMachine } from './stream-machine.js';

/*
 * Backups and restores use these functions to keep data away from releases that would reject or misread it. When a
 * released record kind or the stream state gains a field, test for it here, ahead of the tests for lower versions.
 */

/** The lowest cluster version that can apply a record. */
export function versionRequiredByRecord(
  record: Pick<CommittedRecord, 'kind' | 'payload'> & { readonly purgedBy?: number },
): number {
  const { kind, payload } = record;
  if (kind === 'settings' && decodeSettings(payload).changes.keepUnfinished !== undefined) return VERSION_8;
  if (kind === 'log-begin' && decodeLogBegin(payload).finishedBefore !== undefined) return VERSION_8;
  if (kind === 'events' && progressIn(payload).some((body) => decodeProgress(body).cancelled)) return VERSION_8;
  if (kind === 'tag-links' || (kind === 'events' && someBodyIn(payload, hasOccurrences))) return VERSION_6;
  if (kind === 'events' && importStepsIn(payload) !== undefined) return VERSION_6;
  if (kind === 'recurring') return VERSION_6;
  if (record.purgedBy !== undefined || (kind === 'aggregate-snapshot' && isPurgedSnapshot(payload))) return VERSION_5;
  if (kind === 'events') return versionRequiredByBatch(payload);
  if (kind === 'group') return versionRequiredByGroupChange(payload);
  if (kind === 'channel' && hasQuery(decodeChannelChange(payload))) return VERSION_5;
  if (kind === 'projection') {
    const change = decodeProjectionChange(payload);
    if (isReplaying(change)) return VERSION_6;
    if (hasVersion5Fields(change) || isTracked(change)) return VERSION_5;
  }
  return marksLegacyRange(record) ? VERSION_4 : traitsOf(kind).since;
}

/** The lowest cluster version that can load the state in a checkpoint. */
export function versionRequiredByState(machine: StreamMachine): number {
  const { isLegacy, groups, schedule, projections } = machine;
  if (machine.settings?.keepUnfinished || groups.all().some(({ cancelled }) => cancelled)) return VERSION_8;
  if (Number.isFinite(machine.erasesErrorsFrom)) return VERSION_7;
  if (machine.ancestry.counterGaps.length > 0) return VERSION_6;
  if (machine.links !== undefined || machine.imports.length > 0) return VERSION_6;
  if (machine.recurring !== undefined) return VERSION_6;
  // Without the ledger, the events after a rewound position would be delivered again.
  if (groups.all().some(({ ledger }) => ledger?.until !== undefined) || projections.some(isReplaying)) return VERSION_6;
  if (machine.definitions.length > 0) return VERSION_6;
  if (groups.all().some(({ settings }) => limitsDeliveries(settings))) return VERSION_6;
  if (machine.keys !== undefined) return VERSION_5;
  if (machine.snapshotLedger !== undefined || projections.some(isTracked)) return VERSION_5;
  if ([...projections, ...groups.all(), ...machine.channels].some(hasVersion5Fields)) return VERSION_5;
  if (groups.all().some(({ deferred }) => hasHashes(deferred))) return VERSION_5;
  if (groups.all().some(({ settings }) => settings.orderBy !== undefined)) return VERSION_5;
  let version = isLegacy || schedule !== undefined || projections.length > 0 ? VERSION_4 : FIRST_VERSION;
  for (const { deferred, isPaused, webhook } of groups.all()) {
    const ofGroup = deferred !== undefined || isPaused === true ? VERSION_4 : FIRST_VERSION;
    version = Math.max(version, ofGroup, versionRequiredByWebhook(webhook));
  }
  return version;
}

function versionRequiredByBatch(payload: Uint8Array): number {
  if (keysIn(payload).length > 0) return VERSION_5;
  if (someBodyIn(payload, hasTags) || originalDigestsIn(payload) !== undefined) return VERSION_5;
  if (savedBytesIn(payload) > 0 || schedulePartsIn(payload).length > 0) return VERSION_4;
  return progressIn(payload).some((body) => decodeProgress(body).deferred !== undefined) ? VERSION_4 : FIRST_VERSION;
}

function versionRequiredByGroupChange(payload: Uint8Array): number {
  const change = decodeGroupChange(payload);
  if ('erasesErrors' in change) return VERSION_7;
  if (change.action === 'set' && change.ledger?.rewindTo !== undefined) return VERSION_6;
  if ('settings' in change && limitsDeliveries(change.settings)) return VERSION_6;
  if (hasVersion5Fields(change)) return VERSION_5;
  if ('settings' in change && change.settings?.orderBy !== undefined) return VERSION_5;
  const ofWebhook = 'webhook' in change ? versionRequiredByWebhook(change.webhook) : FIRST_VERSION;
  return Math.max(ofWebhook, 'isPaused' in change ? VERSION_4 : FIRST_VERSION);
}

function limitsDeliveries(settings: GroupSettings | undefined): boolean {
  return (settings?.rateLimit ?? settings?.holdOnPark) !== undefined;
}

function versionRequiredByWebhook({ headers, uniqueIds, createdBy, urlChangedBy }: Partial<Webhook> = {}): number {
  if (createdBy !== undefined || urlChangedBy !== undefined) return VERSION_5;
  return headers !== undefined || uniqueIds !== undefined ? VERSION_4 : FIRST_VERSION;
}

function hasVersion5Fields(content: object): boolean {
  return hasAccountFields(content) || hasQuery(content);
}

/** Whether a channel, a projection, a consumer group or an update to one has a filter with the terms of version 5. */
function hasQuery(content: object): boolean {
  const { filter, settings }: { filter?: StoredFilter; settings?: { filter?: StoredFilter } } = content;
  return isQuery(filter ?? settings?.filter ?? {});
}

/** Whether a projection, a consumer group or an update to either records a lease owner or a filter origin. */
function hasAccountFields(content: object): boolean {
  return 'owner' in content || 'limitedTo' in content;
}
