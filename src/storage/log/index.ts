/** Stores each Raft group's hard state, marker and segmented log, and the journal that they share. */

export { type AncestorCopies, type DeletedAncestors, deleteAncestorCopies } from './ancestor-copies.ts';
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
} from './group-files.ts';
export type { GroupStore } from './group-store.ts';
export { hardStateOf, type StoredHardState } from './hard-state-file.ts';
export {
  JOURNAL_NAMES,
  type JournaledRecords,
  journaledAfter,
  journalMarkerPath,
  journalPath,
  readJournal,
  writeJournal,
} from './journal-file.ts';
export type { NodePurge } from './log-purge.ts';
export type { Marker } from './log-recovery.ts';
export { moveToQuarantine, quarantineNoteName, quarantineNotePath, readQuarantineNotes } from './quarantine-files.ts';
export { deleteAbandonedStaging, deleteReplicaCopies, type ErasedReplica } from './replica-copies.ts';
export { lostEntries, ReplicaMarkers } from './replica-markers.ts';
export { type SalvagedJournal, salvageJournal } from './salvaged-journal.ts';
export { scrubPlan } from './scrub-plan.ts';
export { Scrubber } from './scrubber.ts';
export { isStagedLogCurrent, stagedPath } from './segment-swap.ts';
export { Tombstones } from './tombstones.ts';
export { notStored, Writer } from './writer.ts';
