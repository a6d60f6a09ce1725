/** Provides the tools that inspect, back up, restore, repair and recover a node's data. */

import { checkRuntime } from '../base/index.js';

export { backupsIn, type ClusterBackupSummary, describeClusterBackup } from '../backup/directory/index.js';
export type { ExportedErasure } from '../state-machines/stream/index.js';
export { actorsIn as nodesIn } from '../storage/directory/index.js';
export { type BackupOptions, type BackupRun, type BackupSummary, backUp, verifyBackup } from './backup/backup.js';
export {
  type BackupAllOptions,
  backUpAll,
  type CatalogueListing,
  listForBackup,
  type StreamBackup,
} from './backup/backup-all.js';
export { type BackupErasureOptions, eraseInBackup } from './backup/backup-erasure.js';
export { type DumpEnd, type DumpedEnd, type DumpOptions, type DumpSink, dumpNode } from './inspect/dump.js';
export { type InspectedGroup, type InspectedNode, type InspectedSegment, inspectNode } from './inspect/inspect-node.js';
export type { Corruption, RepairAction, VerifiedGroup } from './inspect/verify-group.js';
export { type Verification, verifyNode } from './inspect/verify-node.js';
export type { StoppedNodeAddress } from './locked-node.js';
export type { LogClient } from './log-client.js';
export {
  inspectSurvivor,
  recoverSurvivor,
  type SurvivingStream,
  type Survivor,
} from './repair/force-new-cluster.js';
export { type Repair, type RepairOptions, repairNode } from './repair/repair-node.js';
export { type ResyncOptions, resyncReplica } from './repair/resync-replica.js';
export { type SalvagedStream, type SalvageOptions, salvageStream } from './repair/salvage/salvage-stream.js';
export { isLossless, type StreamLoss } from './repair/salvage/stream-loss.js';
export { type Restored, type RestoredLog, restoreFrom } from './restore/restore.js';
export {
  type BackupHistory,
  type HistoryStream,
  listBackupHistories,
  verifyBackupHistory,
} from './restore/restore-histories.js';
export { type RestoredInto, restoreInto } from './restore/restore-into.js';
export { previewRestore, type RestorePreview, type RestoreReport } from './restore/restore-plan.js';
export type { RestorePoint } from './restore/restore-point.js';
export type { RestoreSelection } from './restore/restore-source.js';
export type { RestoredContents } from './restore/restore-stream.js';

checkRuntime(process.versions);
