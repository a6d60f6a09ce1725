import { CounterSet } from '../../src/base/index.ts';
import { partsOf, withPurgedPayload } from '../../src/codecs/index.ts';
import { DIGESTS_FLAG } from '../../src/event/index.ts';
import type { PlantedBug } from '../../src/sim/index.ts';
import { Removal } from '../../src/state-machines/stream/index.ts';
import type { LevelStorage } from '../../src/storage/index.ts';
import type { GroupStore } from '../../src/storage/log/group-store.ts';
import { recordPurgeOf } from '../../src/stream/erasure/purged-record.ts';
import { DEFAULT_GROUP, type StoredPurge } from '../../src/stream/index.ts';
import type { Planted } from './planted-bug.ts';

const STEPS = 6000;

/** Bugs that bring erased data back, lose its neighbors, or make replicas diverge. */
export const PLANTED_ERASURE_BUGS: Readonly<Record<string, Planted>> = {
  'erased events are not hidden before the purge': planted({
    started({ group }) {
      group.redaction = () => undefined;
    },
  }),
  'a purge reports success without rewriting the segments': planted(
    withPurge((purge) => {
      purge.purgeLog = async () => undefined;
    }),
  ),
  'a purge leaves erased events in the record cache': planted(
    {
      started({ group }) {
        group.evictThrough = () => undefined;
      },
    },
    6,
  ),
  'a purge leaves erased events in the index': planted(
    {
      started({ index }) {
        index.purge = async () => undefined;
      },
    },
    2,
  ),
  "a replica copies a peer's run from before its own purge": inCopies(15, ({ index }) => {
    index['indexer']['copier']['isPurged'] = () => true;
  }),
  'a purge does not wait for the files in transit': inCopies(43, ({ index }) => {
    const purge = index.purge.bind(index);
    index.purge = async (erased) => (index['indexer'].tasks.has('copy') ? undefined : await purge(erased));
  }),
  'a purge leaves a quarantined copy': planted(
    {
      concernsQuarantine: true,
      ...withPurge((purge) => {
        purge.deleteCopies = async () => [];
      }),
    },
    11,
  ),
  'a purge also removes the event after each erased one': planted(
    withPurge((purge) => {
      const purgeLog = purge.purgeLog.bind(purge);
      purge.purgeLog = ({ through, counters }, pacing) => {
        const wider = [...counters.ranges()].map(([first, last]) => CounterSet.range(first, last + 1));
        return purgeLog(recordPurgeOf(Removal.NONE.with(CounterSet.union(wider)).before(through)), pacing);
      };
    }),
  ),
  /** A replay of the purged log then computes different digests for the producers' batches. */
  'a purge drops the original digests': planted(
    {
      started(_, storage) {
        const { repairs } = storeOf(storage).log;
        const rewrite = repairs.rewrite.bind(repairs);
        repairs.rewrite = (segment, rewriting) =>
          rewrite(segment, {
            ...rewriting,
            rewrite: async (records) =>
              (await rewriting.rewrite(records)).map((record) => {
                if (record.purgedBy === undefined || record.kind !== 'events') return record;
                const parts = partsOf(record).filter(({ header }) => header.flags !== DIGESTS_FLAG);
                return withPurgedPayload(
                  record,
                  parts.map(({ bytes }) => bytes),
                  record.purgedBy,
                );
              }),
          });
      },
    },
    2,
  ),
};

function planted(bug: PlantedBug, foundWith = 1): Planted {
  return { foundWith, steps: STEPS, bug: { concernsErasure: true, ...bug } };
}

function inCopies(foundWith: number, started: NonNullable<PlantedBug['started']>): Planted {
  return { ...planted({ concernsIndexCopies: true, started }, foundWith), steps: 2 * STEPS };
}

function storeOf(storage: LevelStorage): GroupStore {
  return storage.group(DEFAULT_GROUP) as GroupStore;
}

function withPurge(change: (purge: StoredPurge) => void): PlantedBug {
  return {
    started(_, storage) {
      const { purge } = storeOf(storage);
      if (purge !== undefined) change(purge);
    },
  };
}
