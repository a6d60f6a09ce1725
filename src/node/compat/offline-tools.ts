/** The tools that release 0.1.0a exported from the package root. They are now in `flotilla/offline`. */
import * as offline from '../../offline/index.js';

/** @deprecated Import `backUp` from `flotilla/offline`. */
export const backUp = offline.backUp;
/** @deprecated Import `dumpNode` from `flotilla/offline`. */
export const dumpStopped = offline.dumpNode;
/** @deprecated Import `inspectNode` from `flotilla/offline`. */
export const inspectStopped = offline.inspectNode;
/** @deprecated Import `inspectSurvivor` from `flotilla/offline`. */
export const inspectSurvivor = offline.inspectSurvivor;
/** @deprecated Import `nodesIn` from `flotilla/offline`. */
export const nodesIn = offline.nodesIn;
/** @deprecated Import `recoverSurvivor` from `flotilla/offline`. */
export const recoverSurvivor = offline.recoverSurvivor;
/** @deprecated Pass `through` to `dumpNode`, which checks it. */
export const requireReached = offline.requireReached;
/** @deprecated Pass `through` to `dumpNode`, which checks it. */
export const requireSameActor = offline.requireSameActor;
/** @deprecated Import `restoreFrom` from `flotilla/offline`. */
export const restoreFrom = offline.restoreFrom;
/** @deprecated Import `verifyBackup` from `flotilla/offline`. */
export const verifyBackup = offline.verifyBackup;
/** @deprecated Import `verifyNode` from `flotilla/offline`. */
export const verifyStopped = offline.verifyNode;

/** @deprecated Import it from `flotilla/offline`. */
export type BackupRun = offline.BackupRun;
/** @deprecated Import it from `flotilla/offline`. */
export type BackupSummary = offline.BackupSummary;
/** @deprecated Import `Corruption` from `flotilla/offline`. */
export type Damage = offline.Corruption;
/** @deprecated Import it from `flotilla/offline`. */
export type DumpEnd = offline.DumpEnd;
/** @deprecated Import it from `flotilla/offline`. */
export type DumpOptions = offline.DumpOptions;
/** @deprecated Import it from `flotilla/offline`. */
export type DumpSink = offline.DumpSink;
/** @deprecated Import it from `flotilla/offline`. */
export type DumpedEnd = offline.DumpedEnd;
/** @deprecated Import it from `flotilla/offline`. */
export type InspectedGroup = offline.InspectedGroup;
/** @deprecated Import it from `flotilla/offline`. */
export type InspectedNode = offline.InspectedNode;
/** @deprecated Import it from `flotilla/offline`. */
export type InspectedSegment = offline.InspectedSegment;
/** @deprecated Import `RepairAction` from `flotilla/offline`. */
export type Remedy = offline.RepairAction;
/** @deprecated Import it from `flotilla/offline`. */
export type RestorePoint = offline.RestorePoint;
/** @deprecated Import it from `flotilla/offline`. */
export type Restored = offline.Restored;
/** @deprecated Import it from `flotilla/offline`. */
export type StoppedNodeAddress = offline.StoppedNodeAddress;
/** @deprecated Import it from `flotilla/offline`. */
export type SurvivingStream = offline.SurvivingStream;
/** @deprecated Import it from `flotilla/offline`. */
export type Survivor = offline.Survivor;
/** @deprecated Import it from `flotilla/offline`. */
export type Verification = offline.Verification;
/** @deprecated Import it from `flotilla/offline`. */
export type VerifiedGroup = offline.VerifiedGroup;
