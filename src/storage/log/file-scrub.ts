import { FlotillaError } from '../../base/index.js';
import { type DatabaseFault, type Disk, unlessDamaged } from '../disk/index.js';
import { headerPath, readHeader, type Segment, SegmentDamage, writeHeader } from '../segment/index.js';
import type { LogParts } from './segment-list.js';
import type { SegmentRepairs } from './segment-repairs.js';

/**
 * Verifies and repairs the files that a running node does not read, but needs at its next start: the segment headers
 * and the database of the open segment. Returns the size of the verified records.
 */
export async function scrubFiles(parts: LogParts, repairs: SegmentRepairs): Promise<number> {
  const { disk, healing } = parts.settings;
  if (disk.checkDatabase === undefined || repairs.isClosed) return 0;
  for (const segment of [...parts.segments.all]) await scrubHeader(parts, segment);
  const open = parts.segments.youngest;
  const fault = await confirmedFault(disk, open);
  if (fault === undefined || open.isRetired || repairs.isClosed) return open.bytes;
  const damage = new SegmentDamage(open, `group ${open.group}: ${fault.problem}`);
  if (fault.isInTable) await open.database.close();
  // An empty segment cannot be sealed. If a write cannot open it, the replica is quarantined then.
  if (open.tail.index === open.before.index) healing.observer.damaged(open.group, open.directory, damage);
  else await repairs.mend(damage);
  return open.bytes;
}

async function confirmedFault(disk: Disk, { database }: Segment): Promise<DatabaseFault | undefined> {
  const first = await disk.checkDatabase?.(database.path, database.required);
  const second = first && (await disk.checkDatabase?.(database.path, database.required));
  return second?.problem === first?.problem ? second : undefined;
}

async function scrubHeader({ removals, settings }: LogParts, segment: Segment): Promise<void> {
  const { disk, healing } = settings;
  const { directory, group, header, before, tail } = segment;
  if ((await unlessDamaged(readHeader(disk, directory, group, header.sequence))) !== undefined) return;
  await removals.undisturbed(async () => {
    if (segment.isRetired) return;
    const damage = new FlotillaError('DATA_LOSS', `${headerPath(directory)} is corrupt or missing`);
    healing.observer.damaged(group, directory, damage);
    await writeHeader(disk, directory, header);
    healing.observer.repaired(group, directory, { from: before.index + 1, to: tail.index, fetched: 0 });
  });
}
