import type { NodeDirectory } from '../directory/index.ts';
import type { DatabaseSettings } from '../segment/index.ts';
import type { GroupStore } from './group-store.ts';
import type { ScrubPlan } from './scrubber.ts';

/** Lists what the scrub of a node verifies. */
export function scrubPlan(
  directory: Partial<Pick<NodeDirectory, 'scrub'>>,
  stores: () => readonly GroupStore[],
  { disk, repair }: Pick<DatabaseSettings, 'disk' | 'repair'>,
): ScrubPlan {
  // A simulated disk has no files to check, only records.
  const hasFiles = disk.checkDatabase !== undefined;
  return {
    *everyRound() {
      if (hasFiles) yield async () => await directory.scrub?.(repair.observer);
      for (const store of stores()) {
        yield () => store.log.checkpoints.thin();
        if (!hasFiles) continue;
        yield (pace) => store.scrubStateFiles(pace);
        yield* store.log.scrub.ends();
      }
    },
    *history() {
      for (const { log } of stores()) yield () => log.removeObsoleteFiles();
      for (const { log } of stores()) yield* log.scrub.history(hasFiles);
      if (hasFiles) for (const { indexFolder } of stores()) yield (pace) => indexFolder.scrub(pace, repair.observer);
    },
    logBytes: () => stores().reduce((sum, { storedBytes }) => sum + storedBytes, 0),
  };
}
