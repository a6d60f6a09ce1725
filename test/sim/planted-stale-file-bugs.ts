import type { PlantedBug } from '../../src/sim/index.ts';
import { readSlots, TwoSlotFile } from '../../src/storage/disk/index.ts';
import { type JournalMarker, journalMarkerPath } from '../../src/storage/log/journal-file.ts';
import type { Planted } from './planted-bug.ts';

/** Returns a bug that disables one stale-file check by rewriting the journal's marker before each start. */
function rewritesJournalMarker(rewrite: (marker: JournalMarker, boot: number) => JournalMarker): PlantedBug {
  return {
    concernsStaleFiles: true,
    async opening(options) {
      const { disk, directory } = options;
      const path = journalMarkerPath(directory.groupsPath);
      const marker = disk && (await readSlots<JournalMarker>(disk, path))?.newest;
      if (disk === undefined || marker === undefined) return options;
      await TwoSlotFile.create(disk, `${path}.new`, rewrite(marker, directory.identity.bootCounter));
      await disk.rename(`${path}.new`, path);
      return options;
    },
  };
}

export const PLANTED_STALE_FILE_BUGS: Readonly<Record<string, Planted>> = {
  "the journal's marker is not checked against its content": {
    foundWith: 44,
    steps: 4000,
    bug: rewritesJournalMarker(({ salt: _, ...marker }) => marker),
  },
  "the journal's marker is not checked against the boot": {
    foundWith: 12,
    bug: rewritesJournalMarker((marker, boot) => ({ ...marker, boot })),
  },
  'a node forgets which boot stamped its files': {
    foundWith: 36,
    bug: {
      concernsStaleFiles: true,
      async opening(options) {
        const { path, groupsPath, identity } = options.directory;
        return { ...options, directory: { path, groupsPath, identity: { ...identity, stampedBoot: 0 } } };
      },
    },
  },
};
