import assert from 'node:assert/strict';
import { FlotillaError, type LogIndex, logIndex, term } from '../../src/base/index.ts';
import { type Checkpoint, type LogRecord, tailAfter } from '../../src/codecs/index.ts';
import type { GroupLog, PersistRequest, Storage } from '../../src/raft-group/index.ts';
import { append, GROUP, INCARNATION, membershipOf, RecordChain, stateAfter } from '../storage/fixture.ts';
import type { StorageUnderTest } from './implementations.ts';

export const END = logIndex(Number.MAX_SAFE_INTEGER);

/** Reads all records of a Raft group's log after index `begin`. */
export async function readAll(storage: Storage, begin = 0, group = GROUP): Promise<LogRecord[]> {
  const records: LogRecord[] = [];
  for (;;) {
    const from = logIndex(begin + records.length + 1);
    const part = await storage.group(group).read(from, END, 4096);
    if (part.length === 0) return records;
    records.push(...part);
  }
}

/** Writes 101 records across several segments and commits up to index 90. Record 43 is a membership change. */
export async function fill({ storage }: StorageUnderTest): Promise<RecordChain> {
  const chain = new RecordChain();
  for (let write = 0; write < 50; write++) {
    await storage.persist(append(chain.addMany(2, { bytes: 400, events: 2, term: 1 + Math.floor(write / 20) })));
    if (write === 20) await storage.persist(append([chain.add({ membership: membershipOf(1, 2, 3) })]));
  }
  await commit(storage, chain, 90);
  return chain;
}

/** Commits up to `index` and, like a replica, stores the state at every checkpoint that is due. */
export async function commit(storage: Storage, chain: RecordChain, index: number): Promise<void> {
  const log = storage.group(GROUP);
  log.recordCommitIndex(logIndex(index));
  for (
    let due = log.checkpointDue(logIndex(0));
    due !== undefined && due <= index;
    due = log.checkpointDue(logIndex(due + 1))
  )
    await storage.persist([
      { group: GROUP, records: [], checkpoint: { index: due, state: stateAfter(chain.records.slice(0, due)) } },
    ]);
}

export const cutThrough = (index: LogIndex): PersistRequest[] => [{ group: GROUP, records: [], cutThrough: index }];

/** Builds a snapshot at index 200 of a newer log, and the records that follow it. */
export function laterLog(): { snapshot: Checkpoint; chain: RecordChain; request: PersistRequest } {
  const others = new RecordChain();
  others.addMany(200, { term: 7, events: 3 });
  const before = others.tail;
  const chain = new RecordChain(before);
  chain.addMany(3, { term: 7 });
  const state = stateAfter(others.records);
  const snapshot = {
    incarnation: INCARNATION,
    before,
    membership: membershipOf(1, 2, 3),
    membershipIndex: logIndex(199),
    state,
  };
  return {
    snapshot,
    chain,
    request: { group: GROUP, snapshot, records: chain.records, hardState: { term: term(7), vote: undefined } },
  };
}

export function tailAt(chain: RecordChain, index: number): ReturnType<typeof tailAfter> {
  return tailAfter(chain.records[index - 1] ?? assert.fail(`record ${index} is missing`));
}

export async function assertCheckpoint(log: GroupLog, chain: RecordChain, index: LogIndex): Promise<void> {
  const { incarnation, before, membership, membershipIndex } = await log.checkpointAt(index);
  assert.equal(incarnation, INCARNATION);
  if (index > 0) assert.deepEqual(before, tailAt(chain, index));
  const [at, voters] = index >= 43 ? [43, 3] : [0, 1];
  assert.deepEqual([membershipIndex, membership.voters.length], [at, voters]);
}

export async function assertRemoved(log: GroupLog, index: number): Promise<void> {
  await assert.rejects(log.read(logIndex(index), logIndex(index), 1), (error) => {
    return error instanceof FlotillaError && error.code === 'POSITION_REMOVED';
  });
}
