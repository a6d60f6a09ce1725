/** Checks every implementation against the `Storage` and `GroupLog` contracts in src/raft-group/ports.ts. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { actorId, counter, logIndex, term } from '../../src/base/index.ts';
import { RECORD_HEADER_BYTES } from '../../src/codecs/index.ts';
import type { PersistRequest } from '../../src/raft-group/index.ts';
import { timeBound } from '../../src/state-machines/stream/index.ts';
import { append, checksums, GROUP, INCARNATION, membershipOf, RecordChain } from '../storage/fixture.ts';
import { GROUPS, STORAGES } from './implementations.ts';
import {
  assertCheckpoint,
  assertRemoved,
  commit,
  cutThrough,
  fill,
  laterLog,
  readAll,
  tailAt,
} from './storage-fixture.ts';

for (const implementation of STORAGES) {
  describe(implementation.name, () => {
    test('persisted data is readable once persist resolves, and after reopening', async (t) => {
      const opened = await implementation.open(t);
      const chain = new RecordChain();
      chain.add({ kind: 'no-op', term: 3 });
      chain.addMany(10, { events: 5 });
      chain.add({ membership: membershipOf(1, 2) });
      chain.addMany(2, { term: 4 });
      await opened.storage.persist([
        { group: GROUP, records: chain.records, hardState: { term: term(5), vote: actorId(1) } },
      ]);
      assert.deepEqual(checksums(await readAll(opened.storage)), checksums(chain.records));
      const { storage } = await opened.reopen();
      const { recovered } = storage.group(GROUP);
      assert.deepEqual(recovered.hardState, { term: 5, vote: 1 });
      assert.deepEqual(recovered.tail, chain.tail);
      assert.equal(recovered.begin.index, 0);
      assert.equal(recovered.incarnation, INCARNATION);
      assert.deepEqual(recovered.termStarts, [
        { term: 3, index: 1 },
        { term: 4, index: 13 },
      ]);
      assert.deepEqual(recovered.memberships, [
        { index: 0, membership: membershipOf(1) },
        { index: 12, membership: membershipOf(1, 2) },
      ]);
      const records = await readAll(storage);
      assert.deepEqual(checksums(records), checksums(chain.records));
      assert.deepEqual(Buffer.from(records[4]?.payload ?? []), chain.records[4]?.payload);
    });

    test('persist accepts an empty request, and one with only a vote', async (t) => {
      const opened = await implementation.open(t);
      await opened.storage.persist([]);
      await opened.storage.persist([{ group: GROUP, records: [] }]);
      await opened.storage.persist([{ group: GROUP, records: [], hardState: { term: term(9), vote: actorId(7) } }]);
      const { recovered } = (await opened.reopen()).storage.group(GROUP);
      assert.deepEqual([recovered.hardState, recovered.tail.index], [{ term: 9, vote: 7 }, 0]);
    });

    test("concurrent persist calls run in order, even if they truncate each other's records", async (t) => {
      const { storage } = await implementation.open(t);
      const chain = new RecordChain();
      const ended: number[] = [];
      const calls = [storage.persist(append(chain.addMany(5, { term: 1 })))];
      for (let call = 0; call < 20; call++) {
        const keep = chain.records.length - 1 - (call % 4);
        chain.truncate(keep);
        calls.push(storage.persist(append(chain.addMany(1 + (call % 5), { term: 2 + call }), keep)));
      }
      await Promise.all(calls.map((call, position) => call.then(() => ended.push(position))));
      assert.deepEqual(ended, [...calls.keys()]);
      assert.deepEqual(checksums(await readAll(storage)), checksums(chain.records));
    });

    test('one persist call writes to several Raft groups without mixing their records', async (t) => {
      const opened = await implementation.open(t);
      const chains = GROUPS.map(() => new RecordChain());
      const hardState = { term: term(1), vote: actorId(1) };
      await opened.storage.persist(
        GROUPS.map((group, position) => ({ group, records: chains[position]?.addMany(2 + position) ?? [], hardState })),
      );
      const { storage } = await opened.reopen();
      for (const [position, group] of GROUPS.entries())
        assert.deepEqual(checksums(await readAll(storage, 0, group)), checksums(chains[position]?.records ?? []));
    });

    test('truncation can remove many or all records, with or without appending new ones', async (t) => {
      let opened = await implementation.open(t);
      const chain = new RecordChain();
      for (let write = 0; write < 40; write++)
        await opened.storage.persist(append(chain.addMany(2, { term: 1, bytes: 500 })));
      for (const [step, keep] of [70, 41, 40, 17, 3, 0].entries()) {
        chain.truncate(keep);
        const added = step % 2 === 0 ? [] : chain.addMany(2, { term: 2 + step, bytes: 500 });
        await opened.storage.persist(append(added, keep));
        assert.deepEqual(
          checksums(await readAll(opened.storage)),
          checksums(chain.records),
          `after truncating to ${keep}`,
        );
        opened = await opened.reopen();
        assert.deepEqual(opened.storage.group(GROUP).recovered.tail, chain.tail);
        assert.deepEqual(
          checksums(await readAll(opened.storage)),
          checksums(chain.records),
          `reopened after truncating to ${keep}`,
        );
      }
    });

    test('truncation reverts membership changes in the removed records', async (t) => {
      const opened = await implementation.open(t);
      const chain = new RecordChain();
      chain.addMany(3);
      chain.add({ membership: membershipOf(1, 2) });
      await opened.storage.persist(append(chain.records));
      await opened.storage.persist(append([], 3));
      const { memberships } = (await opened.reopen()).storage.group(GROUP).recovered;
      assert.deepEqual(memberships, [{ index: 0, membership: membershipOf(1) }]);
    });

    test('an invariant violation fails the persist call and all later ones', async (t) => {
      const broken: readonly (readonly [string, (chain: RecordChain) => PersistRequest[]])[] = [
        ['a gap before a record', (chain) => append(chain.addMany(2).slice(1))],
        [
          'a record with a later term than the hard state',
          (chain) => [{ group: GROUP, records: [chain.add({ term: 8 })] }],
        ],
        ['a truncation of committed records', () => append([], 89)],
        [
          'a snapshot below the commit index',
          (chain) => [{ ...laterLog().request, snapshot: { ...laterLog().snapshot, before: tailAt(chain, 90) } }],
        ],
        [
          'a snapshot of another incarnation',
          () => [{ ...laterLog().request, snapshot: { ...laterLog().snapshot, incarnation: 'f'.repeat(32) } }],
        ],
        ['a compaction of uncommitted records', (chain) => cutThrough(chain.tail.index)],
      ];
      for (const [what, requests] of broken) {
        const opened = await implementation.open(t);
        const chain = await fill(opened);
        const { tail } = chain;
        await assert.rejects(opened.storage.persist(requests(chain)), what);
        await assert.rejects(
          opened.storage.persist([{ group: GROUP, records: [new RecordChain(tail).add()] }]),
          `after ${what}`,
        );
      }
    });

    test('a failed write fails all pending and later persist calls with the same error', async (t) => {
      const { storage, breakDisk } = await implementation.open(t);
      const chain = new RecordChain();
      await storage.persist(append(chain.addMany(3)));
      breakDisk();
      const calls = [1, 2, 3].map(() => storage.persist(append(chain.addMany(1))));
      const outcomes = await Promise.allSettled(calls);
      const reasons = new Set(outcomes.map((outcome) => (outcome.status === 'rejected' ? outcome.reason : 'kept')));
      assert.equal(reasons.size, 1);
      const [first] = reasons;
      assert.notEqual(first, 'kept');
      const later = await storage.persist([{ group: GROUP, records: [] }]).catch((error: unknown) => error);
      assert.equal(later, first);
    });

    test('read returns the records in a range up to the byte limit, and at least one', async (t) => {
      const { storage } = await implementation.open(t);
      const chain = new RecordChain();
      await storage.persist(append(chain.addMany(20, { bytes: 1000 - RECORD_HEADER_BYTES })));
      const read = async (from: number, to: number, maxBytes: number): Promise<number[]> =>
        (await storage.group(GROUP).read(logIndex(from), logIndex(to), maxBytes)).map(({ index }) => index);
      assert.deepEqual(await read(3, 20, 1), [3]);
      assert.deepEqual(await read(3, 20, 1000), [3]);
      assert.deepEqual(await read(3, 20, 2999), [3, 4]);
      assert.deepEqual(await read(3, 20, 3000), [3, 4, 5]);
      assert.deepEqual(await read(18, 20, 100_000), [18, 19, 20]);
      assert.deepEqual(await read(5, 5, 100_000), [5]);
      assert.deepEqual(
        await read(21, 30, 100_000),
        [],
        'a range past the end is empty, because it may have been truncated',
      );
    });

    test('indexOfCounter returns the record that contains the counter, or undefined', async (t) => {
      let opened = await implementation.open(t);
      const chain = new RecordChain();
      let persisted = 0;
      for (let write = 0; write < 60; write++) {
        const termNow = 1 + Math.floor(write / 10);
        if (write % 10 === 0) chain.add({ kind: 'no-op', term: termNow });
        if (write % 7 === 0) chain.add({ term: termNow, membership: membershipOf(1, 2) });
        chain.addMany(2, { term: termNow, events: 1 + (write % 4), bytes: 40 * (write % 30) });
        await opened.storage.persist(append(chain.records.slice(persisted)));
        persisted = chain.records.length;
      }
      for (const round of ['written', 'reopened']) {
        const log = opened.storage.group(GROUP);
        for (const record of chain.records) {
          for (let event = 0; event < record.eventCount; event++)
            assert.equal(await log.indexOfCounter(counter(record.firstCounter + event)), record.index, round);
        }
        assert.equal(await log.indexOfCounter(chain.tail.nextCounter), undefined);
        assert.equal(await log.indexOfCounter(counter(0)), undefined);
        opened = await opened.reopen();
      }
    });

    test('indexOfTime returns the first record at or after a log time, despite clock skew', async (t) => {
      let opened = await implementation.open(t);
      assert.equal(
        await opened.storage.group(GROUP).indexOfTime(timeBound([], 0, logIndex(0))),
        undefined,
        'an empty log has no index for any time',
      );
      const chain = new RecordChain();
      let persisted = 0;
      for (let write = 0; write < 60; write++) {
        const termNow = 1 + Math.floor(write / 10);
        // Each leader's clock is behind its predecessor's.
        if (write % 10 === 0) chain.add({ kind: 'no-op', term: termNow });
        chain.add({ term: termNow, timestampMs: 1000 + 10 * write - 35 * termNow, bytes: 40 * (write % 30) });
        await opened.storage.persist(append(chain.records.slice(persisted)));
        persisted = chain.records.length;
      }
      const assertFound = async (begin: number): Promise<void> => {
        const records = chain.records.filter(({ index }) => index > begin);
        const log = opened.storage.group(GROUP);
        for (let time = 900; time <= 1600; time += 3)
          assert.equal(
            await log.indexOfTime(timeBound([], time, logIndex(0))),
            records.find(({ timeMs }) => timeMs >= time)?.index,
            `time ${time}`,
          );
      };
      await assertFound(0);
      opened = await opened.reopen();
      await assertFound(0);
      await commit(opened.storage, chain, 40);
      const point = opened.storage.group(GROUP).cutPoint(logIndex(40));
      assert.ok(point > 0, 'the compaction point is after the first segment');
      await opened.storage.persist(cutThrough(point));
      await assertFound(point);
      opened = await opened.reopen();
      await assertFound(point);
    });

    test('the index passed to recordCommitIndex survives reopening and never decreases', async (t) => {
      let opened = await implementation.open(t);
      const chain = new RecordChain();
      await opened.storage.persist(append(chain.addMany(9)));
      opened.storage.group(GROUP).recordCommitIndex(logIndex(5));
      opened.storage.group(GROUP).recordCommitIndex(logIndex(4));
      opened = await opened.reopen();
      assert.equal(opened.storage.group(GROUP).recovered.commitIndex, 5);
      opened.storage.group(GROUP).recordCommitIndex(logIndex(9));
      await opened.storage.persist(append(chain.addMany(1)));
      assert.equal((await opened.reopen()).storage.group(GROUP).recovered.commitIndex, 9);
    });

    test('every cut point has a checkpoint, and none precedes the start of the log', async (t) => {
      const opened = await implementation.open(t);
      const chain = await fill(opened);
      const log = opened.storage.group(GROUP);
      for (let index = 0; index <= chain.tail.index; index += 10) {
        const point = log.cutPoint(logIndex(index));
        assert.ok(point <= index);
        assert.equal(log.cutPoint(point), point, 'a compaction point maps to itself');
        await assertCheckpoint(log, chain, point);
      }
      const point = log.cutPoint(logIndex(90));
      assert.ok(point > 43, 'a compaction point follows the membership change');
      await opened.storage.persist(cutThrough(point));
      for (const index of [0, 10, point])
        assert.equal(log.cutPoint(logIndex(index)), point, 'no compaction point precedes the start of the log');
      await assertCheckpoint(log, chain, point);
    });

    test('deletes a log prefix and accepts further appends', async (t) => {
      const opened = await implementation.open(t);
      const chain = await fill(opened);
      const log = opened.storage.group(GROUP);
      const point = log.cutPoint(logIndex(60));
      await opened.storage.persist(cutThrough(point));
      await assertRemoved(log, 1);
      await assertRemoved(log, point);
      assert.equal((await log.read(logIndex(point + 1), logIndex(point + 1), 1))[0]?.index, point + 1);
      await opened.storage.persist(append(chain.addMany(2)));
      // Deleting the same prefix again has no effect.
      await opened.storage.persist(cutThrough(point));
      const { storage } = await opened.reopen();
      const { recovered } = storage.group(GROUP);
      assert.deepEqual(recovered.begin, tailAt(chain, point));
      assert.deepEqual(recovered.tail, chain.tail);
      assert.deepEqual(recovered.memberships.at(-1), { index: 43, membership: membershipOf(1, 2, 3) });
      assert.ok(recovered.termStarts.every(({ index }) => index > point));
      assert.ok(recovered.commitIndex >= 90);
      assert.deepEqual(checksums(await readAll(storage, point)), checksums(chain.records.slice(point)));
      await assertRemoved(storage.group(GROUP), point);
      await assertCheckpoint(storage.group(GROUP), chain, point);
    });

    test('a snapshot replaces the log, and records in the same request follow it', async (t) => {
      const opened = await implementation.open(t);
      await fill(opened);
      const { snapshot, chain, request } = laterLog();
      await opened.storage.persist([request]);
      const log = opened.storage.group(GROUP);
      assert.deepEqual(await log.checkpointAt(snapshot.before.index), snapshot);
      assert.equal(log.cutPoint(logIndex(200)), 200);
      await assertRemoved(log, 90);
      await assertRemoved(log, 200);
      assert.equal(await log.indexOfCounter(counter(5)), undefined);
      assert.equal(await log.indexOfCounter(snapshot.before.nextCounter), 201);
      await opened.storage.persist(append(chain.addMany(40, { bytes: 400 })));
      const { storage } = await opened.reopen();
      const { recovered } = storage.group(GROUP);
      assert.deepEqual(recovered.begin, snapshot.before);
      assert.deepEqual(recovered.tail, chain.tail);
      assert.deepEqual(recovered.memberships, [{ index: 199, membership: membershipOf(1, 2, 3) }]);
      assert.ok(recovered.commitIndex >= 200, 'a snapshot covers only committed records');
      assert.deepEqual(checksums(await readAll(storage, 200)), checksums(chain.records));
      assert.deepEqual(await storage.group(GROUP).checkpointAt(logIndex(200)), snapshot);
    });

    test('one request truncates the tail, appends records and then deletes a prefix', async (t) => {
      const opened = await implementation.open(t);
      const chain = await fill(opened);
      const point = opened.storage.group(GROUP).cutPoint(logIndex(60));
      chain.truncate(95);
      const records = chain.addMany(3, { term: 6 });
      const hardState = { term: term(6), vote: undefined };
      await opened.storage.persist([
        { group: GROUP, records, hardState, truncateAfter: logIndex(95), cutThrough: point },
      ]);
      const { storage } = await opened.reopen();
      assert.equal(storage.group(GROUP).recovered.begin.index, point);
      assert.deepEqual(checksums(await readAll(storage, point)), checksums(chain.records.slice(point)));
    });
  });
}
