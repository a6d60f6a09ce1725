import type { Checkpoint } from '../../src/codecs/index.ts';
import type { PlantedBug } from '../../src/sim/index.ts';
import { DEFAULT_GROUP } from '../../src/stream/index.ts';
import type { Planted } from './planted-bug.ts';

/**
 * With fewer steps, snapshots are so rare that any change to the simulator would force a search of minutes for a new
 * seed.
 */
const STEPS = 20_000;

/** Bugs in the content and installation of snapshots. */
export const PLANTED_SNAPSHOT_BUGS: Readonly<Record<string, Planted>> = {
  /** The replica continues from the snapshot in memory, but its disk keeps the old log. */
  'a snapshot is installed but not persisted': {
    foundWith: 1,
    steps: STEPS,
    bug: { storing: (requests) => requests.map(({ snapshot: _, ...request }) => request) },
  },
  /** The snapshot omits a voter, so the receiver's state differs from the result of a replay. */
  'a snapshot omits part of the state': {
    foundWith: 4,
    steps: STEPS,
    bug: withSnapshots((checkpoint) => {
      return {
        ...checkpoint,
        membership: { ...checkpoint.membership, voters: checkpoint.membership.voters.slice(1) },
      };
    }),
  },
  /** The snapshot omits the settings and the start of the stream, whose records have been compacted. */
  "a snapshot omits the stream's state": {
    foundWith: 4,
    steps: STEPS,
    bug: withStates(({ settings: _, ...state }) => ({ ...state, begin: { firstCounter: 1, index: 0 } })),
  },
  'a snapshot omits the channels': {
    foundWith: 4,
    steps: STEPS,
    bug: { concernsClients: true, ...withStates(({ channels: _, ...state }) => state) },
  },
  'a snapshot omits the consumer groups': {
    foundWith: 6,
    steps: STEPS,
    bug: { concernsClients: true, ...withStates(({ groups: _, ...state }) => state) },
  },
  /** A replica that installs the snapshot forgets all producers. */
  'a snapshot omits the producer table': {
    foundWith: 4,
    steps: STEPS,
    bug: withSnapshots((checkpoint) => {
      return { ...checkpoint, state: checkpoint.state.subarray(0, checkpoint.state.indexOf(0x0a) + 1) };
    }),
  },
};

/** Like `withSnapshots`, but modifies the JSON part of the stream's state. */
function withStates(changed: (state: Readonly<Record<string, unknown>>) => object): PlantedBug {
  return withSnapshots((checkpoint) => {
    const lineEnd = checkpoint.state.indexOf(0x0a);
    const line = JSON.stringify(changed(JSON.parse(Buffer.from(checkpoint.state.subarray(0, lineEnd)).toString())));
    return { ...checkpoint, state: Buffer.concat([Buffer.from(line), checkpoint.state.subarray(lineEnd)]) };
  });
}

/** Applies `changed` to every checkpoint that is sent as a snapshot or stored at the start of a segment. */
function withSnapshots(changed: (checkpoint: Checkpoint) => Checkpoint): PlantedBug {
  return {
    started(_, storage) {
      const log = storage.group(DEFAULT_GROUP);
      const whole = log.checkpointAt.bind(log);
      log.checkpointAt = async (index) => changed(await whole(index));
    },
  };
}
