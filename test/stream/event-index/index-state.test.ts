/** The state that follows from an index's facts, and what each kind of caller then experiences. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS } from '../../../src/base/index.ts';
import { BuildWait } from '../../../src/service/read/build-wait.ts';
import { ACTIONS } from '../../../src/stream/event-index/upkeep/index-state.ts';
import { IndexStatus } from '../../../src/stream/event-index/upkeep/index-status.ts';
import { IndexNotReady, IndexWaits } from '../../../src/stream/event-index/upkeep/index-waits.ts';

const APPLIED = 10 * LIMITS.indexWaitRecords;
const fault = new Error('the disk is full');

/** A follower whose open index lacks more records than a request may scan. */
function follower() {
  const clock = { atMs: 0, nowMs: () => clock.atMs, after: () => ({ cancel: () => undefined }) };
  const machine = { nextCounter: APPLIED + 1, ancestry: { count: (first, last) => last - first + 1 } };
  const log = {
    ...{ self: 1, leader: 2, hasLeaderContact: true, membership: { voters: [1, 2, 3] }, avoids: false },
    ...{ begin: { index: 0, nextCounter: 1 }, commitIndex: APPLIED, storedBytes: APPLIED },
    state: { appliedIndex: APPLIED, machine },
    avoidLeading: (avoids) => Object.assign(log, { avoids }),
  };
  const reports = [];
  const observer = { progress: (_kind, _events, text) => reports.push(text), paused: () => undefined };
  const options = { log, clock, observer, budget: { isStuck: false } };
  const tasks = new Set();
  const status = new IndexStatus(options, tasks);
  const lag = (records: number) =>
    Object.assign(status, { tree: { tail: { index: APPLIED - records, nextCounter: APPLIED - records + 1 } } });
  lag(2 * LIMITS.indexScanRecords);
  return { ...options, reports, tasks, status, lag, waits: new IndexWaits(options, status) };
}

const FACTS = {
  closed: ({ status }) => Object.assign(status, { tree: undefined }),
  behind: ({ lag }) => lag(APPLIED / 2),
  leading: ({ log }) => Object.assign(log, { leader: log.self }),
  paused: ({ status }) => status.indexing.pause('an erasure', 100),
  discarding: ({ tasks }) => tasks.add('discard'),
  unwritable: ({ status }) => status.indexing.afterFailure(fault),
  stuck: ({ budget }) => Object.assign(budget, { isStuck: true }),
  stopped: ({ status }) => Object.assign(status, { isStopped: true }),
  corrupt: ({ status }) => Object.assign(status, { rebuilder: { isRepairing: true, unrepairedEvents: 5 } }),
  unrepairable: ({ status }) => status.rebuilding.afterFailure(fault),
};

/** The facts, the state for a query that needs no corrupt file, and the state of the whole index if it differs. */
const STATES = [
  ['closed', 'closed'],
  ['leading', 'current'],
  ['unrepairable', 'current'],
  ['behind leading', 'outrun'],
  ['behind leading paused', 'outrun'],
  ['paused', 'paused'],
  ['closed discarding', 'paused'],
  ['unwritable', 'stalled'],
  ['closed stuck', 'stalled'],
  ['stopped', 'stalled'],
  ['behind', 'building'],
  ['behind paused', 'building'],
  ['behind unwritable', 'failed'],
  ['behind leading stuck', 'failed'],
  ['closed unwritable', 'failed'],
  ['corrupt', 'current', 'repairing'],
  ['corrupt behind leading', 'outrun', 'repairing'],
  ['corrupt unrepairable', 'current', 'failed'],
  ['corrupt unrepairable behind', 'building', 'failed'],
  ['corrupt unwritable', 'stalled', 'failed'],
];

function withFacts(facts: string) {
  const index = follower();
  for (const fact of facts.split(' ')) FACTS[fact](index);
  index.status.trackBuild();
  index.status.trackRepair();
  return index;
}

test('each combination of facts has one state, and a replica that lacks its index avoids leading', () => {
  for (const [facts, ofRecords, ofFiles = ofRecords] of STATES) {
    const { status, log } = withFacts(facts);
    const lacksIndex = ['building', 'repairing', 'failed'].includes(ofFiles);
    assert.deepEqual(
      [facts, status.state('records'), status.state('files'), log.avoids],
      [facts, ofRecords, ofFiles, lacksIndex],
    );
  }
  assert.deepEqual(new Set(STATES.flatMap(([, ...states]) => states)), new Set(Object.keys(ACTIONS)));
});

/** What has become of a forwardable request, another request and background work once every time limit has passed. */
for (const [facts, ...expected] of [
  ['behind leading', 'waits', 'waits', 'waits'],
  ['paused', 'waits', 'waits', 'waits'],
  ['unwritable', 'runs', 'runs', 'runs'],
  ['behind', 'is forwarded', 'is refused', 'waits'],
  ['corrupt', 'is forwarded', 'is refused', 'waits'],
  ['corrupt leading', 'is refused', 'is refused', 'waits'],
  ['behind unwritable', 'is forwarded', 'runs', 'runs'],
  ['corrupt unrepairable', 'is forwarded', 'runs', 'runs'],
])
  test(`if an index is ${facts}, a query ${expected.join(', ')}`, async () => {
    const { waits, clock } = withFacts(facts);
    const outcomes = ['waits', 'waits', 'waits'];
    for (const [at, patience] of ['forward', 'briefly', undefined].entries())
      void waits
        .until(facts.includes('corrupt') ? 'files' : 'records', APPLIED, { patience })
        .then(
          () => 'runs',
          ({ forwardTo }) => (forwardTo === 2 ? 'is forwarded' : 'is refused'),
        )
        .then((outcome) => outcomes.splice(at, 1, outcome));
    clock.atMs += LIMITS.indexWaitMs;
    waits.check();
    await new Promise(setImmediate);
    assert.deepEqual(outcomes, expected);
  });

test('a refused read starts and then waits, unless its client should try again', () => {
  const errors = [{}, { retryAfterMs: 1 }, { forwardTo: 2 }].map((terms) => new IndexNotReady('', terms));
  const brief = LIMITS.indexRetriedWaitMs;
  for (const [plan, voters, ...expected] of [
    [{ rows: true, consistency: 'local' }, [1], brief, false, false, false],
    [{ rows: true }, [1], brief, true, true, false],
    [{ rows: true }, [1, 2, 3], brief, false, true, false],
    [{ rows: true, tail: true }, [1, 2, 3], brief, true, true, false],
    [{ packed: true }, [1, 2, 3], brief, true, true, false],
    [{ consistency: 'local' }, [1, 2, 3], Number.POSITIVE_INFINITY, true, true, false],
  ]) {
    const wait = new BuildWait({ plan, stream: { group: { membership: { voters } } } }, !plan.tail);
    assert.deepEqual(
      [plan, wait.startWaitMs, ...errors.map((error) => wait.startsDespite(error))],
      [plan, ...expected],
    );
  }
});

test('a repair estimates the time of indexing, but not of its last merge', () => {
  const { status, clock, reports } = follower();
  for (const unrepairedEvents of [2000, 1000, 1]) {
    status.rebuilder = { unrepairedEvents };
    status.trackRepair();
    clock.atMs += 10_000;
  }
  assert.deepEqual(reports, [
    '0% done, 2000 events left',
    '50% done, 1000 events and about 10 s left',
    '99% done, writing the final files',
  ]);
});
