import type { Message } from '../../src/raft/index.ts';
import type { PlantedBug } from '../../src/sim/index.ts';
import type { Planted } from './planted-bug.ts';

/** Skips the check of replica ids for some message types. */
function ignoresIdsIn(...types: Message['type'][]): PlantedBug {
  return {
    concernsQuarantine: true,
    started({ group }) {
      const { ids } = group.members;
      const accepts = ids.accepts.bind(ids);
      ids.accepts = (from, message) => types.includes(message.type) || accepts(from, message);
    },
  };
}

export const PLANTED_QUARANTINE_BUGS: Readonly<Record<string, Planted>> = {
  'a replacement votes in place of the quarantined replica': {
    foundWith: 1,
    bug: ignoresIdsIn('vote-request', 'vote-response'),
  },
  'a replacement acknowledges records in place of the quarantined replica': {
    foundWith: 25,
    bug: ignoresIdsIn('append', 'append-result'),
  },
  'a replacement keeps the replica id of its predecessor': {
    foundWith: 15,
    bug: {
      concernsQuarantine: true,
      started(_stream, { quarantine }) {
        quarantine.replacementId = () => undefined;
      },
    },
  },
};
