/** Provides the tools that inspect, back up, restore, repair and recover a node's data. */

import { checkRuntime } from '../base/index.ts';

export { backupsIn, type ClusterBackupSummary, describeClusterBackup } from '../backup/directory/index.ts';
export type { ExportedErasure } from '../state-machines/stream/index.ts';
export { actorsIn as nodesIn } from '../storage/directory/index.ts';
export { type BackupOptions, type BackupRun, type BackupSummary, backUp, verifyBackup } from './backup/backup.ts';
export {
  type BackupAllOptions,
  backUpAll,
  type CatalogueListing,
  listForBackup,
  type StreamBackup,
} from './backup/backup-all.ts';
export { type BackupErasureOptions, eraseInBackup } from './backup/backup-erasure.ts';
export { type DumpEnd, type DumpedEnd, type DumpOptions, type DumpSink, dumpNode } from './inspect/dump.ts';
export { type InspectedGroup, type InspectedNode, type InspectedSegment, inspectNode } from './inspect/inspect-node.ts';
export type { Corruption, RepairAction, VerifiedGroup } from './inspect/verify-group.ts';
export { type Verification, verifyNode } from './inspect/verify-node.ts';
export type { StoppedNodeAddress } from './locked-node.ts';
export type { LogClient } from './log-client.ts';
export {
  inspectSurvivor,
  recoverSurvivor,
  type SurvivingStream,
  type Survivor,
} from './repair/force-new-cluster.ts';
export { type Repair, type RepairOptions, repairNode } from './repair/repair-node.ts';
export { type ResyncOptions, resyncReplica } from './repair/resync-replica.ts';
export { type SalvagedStream, type SalvageOptions, salvageStream } from './repair/salvage/salvage-stream.ts';
export { isLossless, type StreamLoss } from './repair/salvage/stream-loss.ts';
export { type Restored, type RestoredLog, restoreFrom } from './restore/restore.ts';
export {
  type BackupHistory,
  type HistoryStream,
  listBackupHistories,
  verifyBackupHistory,
} from './restore/restore-histories.ts';
export { type RestoredInto, restoreInto } from './restore/restore-into.ts';
export { previewRestore, type RestorePreview, type RestoreReport } from './restore/restore-plan.ts';
export type { RestorePoint } from './restore/restore-point.ts';
export type { RestoreSelection } from './restore/restore-source.ts';
export type { RestoredContents } from './restore/restore-stream.ts';

checkRuntime(process.versions);
