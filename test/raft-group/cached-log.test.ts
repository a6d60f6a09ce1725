import assert from 'node:assert/strict';
import { test } from 'node:test';
import { groupId, logIndex, term } from '../../src/base/index.ts';
import { openRecord } from '../../src/codecs/index.ts';
import { CachedLog } from '../../src/raft-group/log/cached-log.ts';
import { CacheBudget } from '../../src/raft-group/log/record-cache.ts';
import type { GroupObserver } from '../../src/raft-group/ports.ts';
import type { StateMachine } from '../../src/state-machines/index.ts';
import { emptyGroupDisk, MemoryStorage } from '../support/fakes/memory-storage.ts';
import { fc } from '../support/fast-check.ts';

const GROUP = groupId(1);
const unobserved = {} as GroupObserver;

function newLog(cacheBytes: number): { storage: MemoryStorage; log: CachedLog } {
  const storage = new MemoryStorage(
    new Map([[GROUP, emptyGroupDisk({ voters: [], outgoing: [], learners: [], members: [] }, NOTHING)]]),
  );
  return { storage, log: new CachedLog(storage.group(GROUP), new CacheBudget(cacheBytes), unobserved) };
}

/** A stub, because the state machine is irrelevant to these tests. */
const NOTHING_APPLIED: StateMachine = {
  appliedIndex: logIndex(0),
  expendableIndex: logIndex(0),
  apply: () => undefined,
  encode: () => new Uint8Array(0),
};
const NOTHING = { initial: () => NOTHING_APPLIED, decode: () => NOTHING_APPLIED };

test('indexOfTime matches a linear search for any mix of cached and stored records', async () => {
  const write = fc.record({ timestampMs: fc.nat(20), isEvents: fc.boolean() });
  await fc.assert(
    fc.asyncProperty(
      fc.array(write, { maxLength: 20 }),
      fc.nat(20),
      fc.nat(10_000),
      fc.nat(20),
      async (writes, stored, cacheBytes, cut) => {
        const { storage, log } = newLog(cacheBytes);
        const records = writes.map(({ timestampMs, isEvents }) =>
          isEvents
            ? log.seal({ kind: 'events', term: term(0), eventCount: 1, payloadBytes: 48, appendedMs: timestampMs })
            : log.seal({ kind: 'no-op', term: term(0), eventCount: 0, payloadBytes: 48 }),
        );
        const durable = records.slice(0, stored);
        await storage.persist([{ group: GROUP, records: durable }]);
        log.evict(logIndex(durable.length));
        const begin = durable[Math.min(cut, durable.length) - 1];
        if (begin !== undefined) log.begin = { ...begin, nextCounter: begin.firstCounter };
        for (let time = 0; time <= 21; time++) {
          let latest = 0;
          const expected = records.find(({ index, kind }, position) => {
            if (kind === 'events') latest = Math.max(latest, writes[position]?.timestampMs ?? 0);
            return index > (begin?.index ?? 0) && latest >= time;
          });
          assert.equal(await log.indexOfTime(({ timeMs }) => timeMs >= time), expected?.index, `time ${time}`);
        }
      },
    ),
  );
});

test('cached records do not retain larger buffers than their accounted size', () => {
  const cacheBytes = 1024 * 1024;
  const [{ log: leader }, { log: follower }] = [newLog(cacheBytes), newLog(cacheBytes)];
  for (let count = 0; count < 1000; count++) {
    const { bytes } = leader.seal({ kind: 'no-op', term: term(0), eventCount: 0, payloadBytes: 48 });
    // Like a real message, this uses Node's shared buffer pool and contains more than this record.
    const message = Buffer.concat([Buffer.alloc(3000), bytes]);
    follower.replaceFrom([openRecord(message.subarray(3000))]);
  }
  for (const log of [leader, follower]) {
    const records = log.hot(logIndex(1), log.tail.index, cacheBytes) ?? [];
    const buffers = new Set(records.flatMap(({ bytes, payload }) => [bytes.buffer, payload.buffer]));
    assert.equal(records.length, 1000);
    assert.equal(
      [...buffers].reduce((sum, { byteLength }) => sum + byteLength, 0),
      100_000,
    );
  }
});
