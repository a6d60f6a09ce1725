import type { PlantedBug } from '../../src/sim/index.js';
import { DEFAULT_GROUP } from '../../src/stream/index.js';
import type { Checkpoint } from '../../src/wire/index.js';
import type { Planted } from './planted-bug.js';

/** In fewer of them snapshots are rare: whatever changes the simulator's choices would lead to a search of minutes. */
const STEPS = 20_000;

/** Mistakes in what a snapshot holds, and in how it is taken. */
export const PLANTED_SNAPSHOT_BUGS: Readonly<Record<string, Planted>> = {
  /** The replica goes on from the snapshot, and the log on disk is the one from before. */
  'a snapshot is applied half': {
    foundWith: 1,
    steps: STEPS,
    bug: { storing: (requests) => requests.map(({ snapshot: _, ...request }) => request) },
  },
  /**
   * What was true where the log begins is not all in it: the receiver's state is not the one that replay would reach.
   */
  'a snapshot leaves out a part of the state': {
    foundWith: 4,
    steps: STEPS,
    bug: withSnapshots((checkpoint) => {
      return {
        ...checkpoint,
        membership: { ...checkpoint.membership, voters: checkpoint.membership.voters.slice(1) },
      };
    }),
  },
  /** Settings and the log's begin come with the records that set them, and those are not sent. */
  "a snapshot leaves out the stream's state": {
    foundWith: 4,
    steps: STEPS,
    bug: withStates(({ settings: _, ...state }) => ({ ...state, begin: { firstCounter: 1, index: 0 } })),
  },
  'a snapshot leaves out the channels': {
    foundWith: 4,
    steps: STEPS,
    bug: { concernsClients: true, ...withStates(({ channels: _, ...state }) => state) },
  },
  'a snapshot leaves out the consumer groups': {
    foundWith: 9,
    steps: STEPS,
    bug: { concernsClients: true, ...withStates(({ groups: _, ...state }) => state) },
  },
  /** Whoever got the log as a snapshot knows no producer any more. */
  'a snapshot without the producer table': {
    foundWith: 4,
    steps: STEPS,
    bug: withSnapshots((checkpoint) => {
      return { ...checkpoint, state: checkpoint.state.subarray(0, checkpoint.state.indexOf(0x0a) + 1) };
    }),
  },
};

/** The same of the stream's state, as far as that is JSON. */
function withStates(changed: (state: Readonly<Record<string, unknown>>) => object): PlantedBug {
  return withSnapshots((checkpoint) => {
    const lineEnd = checkpoint.state.indexOf(0x0a);
    const line = JSON.stringify(changed(JSON.parse(Buffer.from(checkpoint.state.subarray(0, lineEnd)).toString())));
    return { ...checkpoint, state: Buffer.concat([Buffer.from(line), checkpoint.state.subarray(lineEnd)]) };
  });
}

/** What a leader sends, and what a segment begins with, is changed so. */
function withSnapshots(changed: (checkpoint: Checkpoint) => Checkpoint): PlantedBug {
  return {
    started(_, storage) {
      const log = storage.group(DEFAULT_GROUP);
      const whole = log.checkpointAt.bind(log);
      log.checkpointAt = async (index) => changed(await whole(index));
    },
  };
}
