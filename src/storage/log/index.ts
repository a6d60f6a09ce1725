/** Stores each Raft group's hard state, marker and segmented log, and the journal that they share. */

export { type AncestorCopies, type DeletedAncestors, deleteAncestorCopies } from './ancestor-copies.js';
export {
  cleanGroupsDirectory,
  createGroupFiles,
  describeIncarnationMismatch,
  describeOutdatedMarker,
  type GroupSettings,
  isUnfinished,
  markerPath,
  OutdatedReplica,
  openGroup,
  segmentsPath,
  unfinishedPathOf,
} from './group-files.js';
export type { GroupStore } from './group-store.js';
export { hardStateOf, type StoredHardState } from './hard-state-file.js';
export {
  JOURNAL_NAMES,
  type JournaledRecords,
  journaledAfter,
  journalMarkerPath,
  journalPath,
  readJournal,
  writeJournal,
} from './journal-file.js';
export type { NodePurge } from './log-purge.js';
export type { Marker } from './log-recovery.js';
export { moveToQuarantine, quarantineNoteName, quarantineNotePath, readQuarantineNotes } from './quarantine-files.js';
export { deleteAbandonedStaging, deleteReplicaCopies, type ErasedReplica } from './replica-copies.js';
export { lostEntries, ReplicaMarkers } from './replica-markers.js';
export { type SalvagedJournal, salvageJournal } from './salvaged-journal.js';
export { scrubPlan } from './scrub-plan.js';
export { Scrubber } from './scrubber.js';
export { isStagedLogCurrent, stagedPath } from './segment-swap.js';
export { Tombstones } from './tombstones.js';
export { notStored, Writer } from './writer.js';
