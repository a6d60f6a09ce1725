import type { Logger } from '../raft-group/index.ts';
import type { QuarantinedCopies } from '../service/index.ts';
import type { LevelStorage } from '../storage/index.ts';

/** Lets erasures delete quarantined copies, and logs each deletion. */
export function quarantinedCopiesOf(quarantine: LevelStorage['quarantine'], logger: Logger): QuarantinedCopies {
  return {
    deleteFormer: async (replica) => {
      const { group } = replica;
      for (const path of await quarantine.deleteFormerCopies(replica))
        logger.warn({ group, path }, 'deleted a copy of a former replica, because it may hold erased events');
    },
    deleteAncestors: async (ancestors, isDeleted) => {
      const { deleted, kept } = await quarantine.deleteAncestorCopies({ isDeleted, ...ancestors });
      for (const path of deleted)
        logger.warn({ path }, 'deleted a copy of a stream that was restored, because it may hold erased events');
      return kept;
    },
  };
}
