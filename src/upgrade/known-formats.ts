import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import { Semaphore } from '../async/index.ts';
import { FlotillaError, LIMITS } from '../base/index.ts';
import {
  groupIdsAmong,
  groupsPathOf,
  hardStatePath,
  readIdentity,
  readKnownMembers,
  readPlan,
} from '../storage/directory/index.ts';
import { readCheckedFile, readCheckedFileAndRest, readSlots, requireKnownFormat } from '../storage/disk/index.ts';
import { nodeDisk } from '../storage/index.ts';
import { journalMarkerPath, markerPath, Tombstones } from '../storage/log/index.ts';
import { checkpointPath, footerPath, headerPath } from '../storage/segment/index.ts';

/**
 * A release that has run leaves its formats at the end of the log, or at its start after a snapshot. Checking the
 * segments in between would read every checkpoint. The last few may not have a header, footer or checkpoint yet.
 */
const NEWEST_SEGMENTS = 4;

/**
 * Rejects with the file name and format if a newer release wrote one of a node's metadata files. This check is
 * read-only, and runs before anything can write to the directory or quarantine it. It ignores corruption, which the
 * caller handles.
 */
export async function requireKnownFormats(nodePath: string): Promise<void> {
  const groupsPath = groupsPathOf(nodePath);
  const names = await namesIn(groupsPath);
  await check([
    readIdentity(nodePath),
    readKnownMembers(nodeDisk, nodePath),
    readPlan(nodeDisk, nodePath),
    readSlots(nodeDisk, journalMarkerPath(groupsPath)),
    new Tombstones(nodeDisk, groupsPath).load(names),
  ]);
  const semaphore = new Semaphore(LIMITS.groupsOpenedAtOnce);
  await check(groupIdsAmong(names).map((group) => semaphore.run(() => checkGroup(join(groupsPath, String(group))))));
}

async function checkGroup(path: string): Promise<void> {
  await check([readSlots(nodeDisk, hardStatePath(path)), readSlots(nodeDisk, markerPath(path))]);
  // An interrupted snapshot or repair leaves additional `segments*` directories.
  for (const folder of (await namesIn(path)).filter((name) => name.startsWith('segments'))) {
    const names = (await namesIn(join(path, folder))).sort();
    for (const name of names.filter((_, at) => at === 0 || at >= names.length - NEWEST_SEGMENTS)) {
      const segment = join(path, folder, name);
      await check([
        readCheckedFile(nodeDisk, headerPath(segment)),
        readCheckedFile(nodeDisk, footerPath(segment)),
        checkCheckpoint(checkpointPath(segment)),
      ]);
    }
  }
}

/** The state in a checkpoint has a separate format number. */
async function checkCheckpoint(path: string): Promise<void> {
  const found = await readCheckedFileAndRest<{ stateChecksum: number }>(nodeDisk, path);
  if (found === undefined || crc32(found.rest) !== found.content.stateChecksum) return;
  const format = /^\{"format":(\d+)/.exec(Buffer.from(found.rest.subarray(0, 32)).toString())?.[1];
  if (format !== undefined) requireKnownFormat(`the state in ${path}`, { format: Number(format) });
}

async function check(reads: readonly Promise<unknown>[]): Promise<void> {
  for (const read of await Promise.allSettled(reads)) {
    const error: unknown = read.status === 'rejected' ? read.reason : undefined;
    if (error instanceof FlotillaError && error.code === 'FOREIGN_NODE') throw error;
  }
}

function namesIn(path: string): Promise<string[]> {
  return nodeDisk.list(path).catch(() => []);
}
