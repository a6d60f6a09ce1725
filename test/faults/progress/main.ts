/** The process of a progress run. It changes limits and timers before the modules that use them load. */
import { LIMITS } from '../../../src/base/index.ts';
import { replaceTimers, startTime } from './virtual-time.ts';

const KiB = 1024;

/** With these, a few thousand events reach the paths of a large store. */
const SMALL_LIMITS: Partial<Record<keyof typeof LIMITS, number>> = {
  segmentBytes: 32 * KiB,
  segmentBytesMin: 32 * KiB,
  mergedSegmentBytes: 8 * KiB,
  cacheBytes: 64 * KiB,
  cacheBytesMin: 64 * KiB,
  readChunkBytes: 16 * KiB,
  readResponseBytes: 4 * KiB,
  readAheadBytes: 8 * KiB,
  unsentBytesPerStream: 16 * KiB,
  appendMessageBytes: 8 * KiB,
  replicationWindowBytes: 32 * KiB,
  replicationWindowMessages: 16,
  unpersistedBytes: 128 * KiB,
  catchUpRecords: 16,
  spreadLagRecords: 8,
  indexTableBytes: 64 * KiB,
  indexCacheBytes: 64 * KiB,
  indexLeafCacheBytes: 64 * KiB,
  indexFileBytes: 32 * KiB,
  indexSmallBytes: 4 * KiB,
  indexWaitRecords: 256,
  indexScanRecords: 16,
  groupEvents: 64,
  groupReadyEvents: 8,
  hiddenRecordBytes: 8 * KiB,
  listedNamespaces: 2,
  namespaceLists: 2,
};

Object.assign(LIMITS, SMALL_LIMITS);
replaceTimers();
const { progressRun } = await import('./run.ts');
startTime();
await progressRun(process.argv.slice(2));
process.exit(0);
