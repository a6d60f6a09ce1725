import type { PlantedBug } from '../../src/sim/index.ts';
import type { GroupStore } from '../../src/storage/log/group-store.ts';
import type { StagedCopy } from '../../src/storage/log/staged-copy.ts';
import { DEFAULT_GROUP } from '../../src/stream/index.ts';
import type { Planted } from './planted-bug.ts';

const STEPS = 8000;

/** Bugs of a replica that copies the log from a peer. */
export const PLANTED_COPY_BUGS: Readonly<Record<string, Planted>> = {
  'a copy is acknowledged although its segments stay outside the log': {
    foundWith: 1,
    steps: STEPS,
    bug: withCopies((copy) => {
      copy.moveIntoLog = async () => undefined;
    }),
  },
  'a copy forgets the terms that start in it': {
    foundWith: 4,
    steps: STEPS,
    bug: withCopies((copy) => {
      copy.termStarts.push = () => 0;
    }),
  },
};

function withCopies(change: (copy: StagedCopy) => void): PlantedBug {
  return {
    concernsLogCopies: true,
    started(_, storage) {
      const { log } = storage.group(DEFAULT_GROUP) as GroupStore;
      const beginCopy = log.beginCopy.bind(log);
      log.beginCopy = () => {
        const copy = beginCopy();
        change(copy);
        return copy;
      };
    },
  };
}
