import type { BackupPosition } from '../../state-machines/cluster/index.ts';
import type { SpaceGuard } from '../../storage/index.ts';
import type { BackupHold } from '../../stream/index.ts';

/** The share of the spare disk space that one stream may fill. It shrinks as other streams fill theirs. */
const SPARE_SHARE = 1 / 4;

/** Limits the hold, so that waiting for the backup does not make the node reject appends. */
export function retentionHold(
  position: BackupPosition | undefined,
  backlogBytes: number,
  { freeBytes, thresholdBytes }: Pick<SpaceGuard, 'freeBytes' | 'thresholdBytes'>,
): BackupHold {
  const spareBytes = Math.max(0, freeBytes - 2 * thresholdBytes);
  const maxBytes = Math.min(backlogBytes, Math.floor(SPARE_SHARE * spareBytes));
  return { index: position?.index ?? 0, lastCounter: position?.lastCounter ?? 0, maxBytes };
}
