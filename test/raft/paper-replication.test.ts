/** Log replication. Section numbers refer to Ongaro, "Consensus: Bridging Theory and Practice" (2014). */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, logIndex, term } from '../../src/base/index.ts';
import { type Append, RaftCore } from '../../src/raft/index.ts';
import { Cluster, entriesOfTerms, SETTINGS } from './cluster.ts';

/** Builds an append with entries `from` through `to`, sent in `appendTerm` by a leader whose log has these terms. */
function append(
  appendTerm: number,
  terms: number[],
  from: number,
  to: number,
  commitIndex = 0,
): [Append, ReturnType<typeof entriesOfTerms>] {
  const entries = entriesOfTerms(terms).slice(from - 1, to);
  const message: Append = {
    type: 'append',
    term: term(appendTerm),
    previousIndex: logIndex(from - 1),
    previousTerm: term(terms[from - 2] ?? 0),
    commitIndex: logIndex(commitIndex),
    entries: entries.map((entry) => ({ index: entry.index, term: entry.term, bytes: 100 })),
  };
  return [message, entries];
}

function termsOf(cluster: Cluster, actor: number): number[] {
  return cluster.node(actor).entries.map((entry) => entry.term);
}

test('§3.5 an entry commits once a majority stores it, and followers learn of the commit', () => {
  const cluster = new Cluster([1, 2, 3]);
  cluster.elect(1);
  cluster.propose(1, 'a');
  cluster.settle();
  for (const actor of [1, 2, 3]) {
    assert.equal(cluster.logOf(actor), '1:no-op 1:a');
    assert.equal(cluster.node(actor).core.commitIndex, 2);
  }
});

test('§3.5 a minority of slow or dead followers does not delay a commit', () => {
  const cluster = new Cluster([1, 2, 3, 4, 5]);
  cluster.elect(1);
  cluster.cut(4);
  cluster.cut(5);
  cluster.propose(1, 'a');
  cluster.settle();
  assert.equal(cluster.node(1).core.commitIndex, 2);
  assert.equal(cluster.node(2).core.commitIndex, 2);
});

test('§3.5 log matching: rejects an append whose previous entry is missing or has another term', () => {
  const leaderLog = [1, 1, 4, 4, 5];
  const table: [follower: number[], from: number, accepted: boolean][] = [
    [[], 1, true],
    [[], 2, false],
    [[1], 3, false],
    [[1, 1], 3, true],
    [[1, 2], 3, false],
    [[1, 1, 4, 4], 5, true],
    [[1, 1, 3, 3, 3], 5, false],
  ];
  for (const [terms, from, accepted] of table) {
    const cluster = new Cluster([1, 2, 3], { disks: { 1: { terms, term: 5 } } });
    cluster.inject(2, 1, ...append(5, leaderLog, from, 5));
    while (cluster.node(1).writeUnderWay !== undefined) cluster.persist(1);
    const [answer] = cluster.sentBy(1, 'append-result');
    assert.equal(answer?.accepted, accepted, `follower [${terms}], append from ${from}`);
    assert.deepEqual(termsOf(cluster, 1), accepted ? leaderLog : terms);
  }
});

test('§3.5 replaces only conflicting entries', () => {
  const cluster = new Cluster([1, 2, 3], { disks: { 1: { terms: [1, 1, 2, 2, 2] } } });
  cluster.inject(2, 1, ...append(3, [1, 1, 2, 3], 3, 4));
  cluster.persist(1);
  assert.deepEqual(termsOf(cluster, 1), [1, 1, 2, 3]);
  assert.deepEqual(
    cluster.node(1).disk.entries.map((entry) => entry.term),
    [1, 1, 2, 3],
  );
});

test('§3.5 a duplicate of an older append does not truncate later entries', () => {
  const log = [1, 1, 1, 1, 1];
  const cluster = new Cluster([1, 2, 3], { disks: { 1: { terms: log } } });
  for (const [from, to] of [
    [1, 2],
    [2, 3],
    [4, 3],
  ] as const) {
    cluster.inject(2, 1, ...append(1, log, from, to));
    assert.deepEqual(termsOf(cluster, 1), log);
  }
  assert.equal(cluster.node(1).changedFrom, Number.POSITIVE_INFINITY);
});

test("§3.5 a follower commits only up to the last entry known to match the leader's log", () => {
  // The follower's entries 3 to 5 may conflict with the leader's.
  const cluster = new Cluster([1, 2, 3], { disks: { 1: { terms: [1, 1, 1, 1, 1], term: 2 } } });
  cluster.inject(2, 1, ...append(2, [1, 1, 2, 2, 2], 2, 2, 5));
  assert.equal(cluster.node(1).core.commitIndex, 2);
});

test('§3.5 a follower acknowledges its durable matching prefix, not the end of its log', () => {
  const cluster = new Cluster([1, 2, 3], { disks: { 1: { terms: [1, 1, 1, 1, 1] } } });
  cluster.inject(2, 1, ...append(1, [1, 1, 1, 1, 1], 2, 3));
  assert.deepEqual(
    cluster.sentBy(1, 'append-result').map(({ index }) => index),
    [3],
  );
});

test('§3.5 each rejected append skips a whole conflicting term', () => {
  const follower = [1, 1, 1, 2, 2, 2, 2, 2, 2, 2, 2, 3, 3, 3];
  const leader = [1, 1, 1, 4, 4, 4, 5, 5, 6, 6, 6];
  const cluster = new Cluster([1, 2, 3], {
    disks: { 1: { terms: leader, term: 7 }, 2: { terms: follower, term: 7 }, 3: { terms: [1, 1, 1], term: 7 } },
  });
  let refusals = 0;
  cluster.onSent = ({ message }) => {
    if (message.type === 'append-result' && !message.accepted && message.index > 0) refusals++;
  };
  cluster.cut(3, 1);
  cluster.cut(1, 2);
  cluster.campaign(1);
  cluster.heal();
  cluster.campaign(1);
  cluster.settle();
  assert.deepEqual(cluster.leaders, [1]);
  assert.deepEqual(termsOf(cluster, 2), [...leader, 8]);
  assert.deepEqual(termsOf(cluster, 3), [...leader, 8]);
  assert.ok(refusals <= 4, `${refusals} rejections for four terms`);
});

test('§3.5 figure 3.6: repairs follower logs with missing entries, extra entries or both', () => {
  const leader = [1, 1, 1, 4, 4, 5, 5, 6, 6, 6];
  const followers = [
    [1, 1, 1, 4, 4, 5, 5, 6, 6],
    [1, 1, 1, 4],
    [1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 6],
    [1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 7, 7],
    [1, 1, 1, 4, 4, 4, 4],
    [1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3],
  ];
  const disks = Object.fromEntries([leader, ...followers].map((terms, position) => [position + 1, { terms, term: 7 }]));
  const cluster = new Cluster([1, 2, 3, 4, 5, 6, 7], { disks });
  cluster.campaign(1);
  cluster.settle();
  assert.deepEqual(cluster.leaders, [1]);
  for (const actor of [2, 3, 4, 5, 6, 7]) assert.deepEqual(cluster.node(actor).entries, cluster.node(1).entries);
});

test("§3.6.2 figure 3.7: an earlier term's entry commits only with an entry of the current term", () => {
  // Figure 3.7 (c): server 1 is leader again in term 4 and has replicated entry 2 of term 2 to a majority.
  const disks = {
    1: { terms: [1, 2], term: 3 },
    2: { terms: [1, 2], term: 3 },
    3: { terms: [1], term: 3 },
    4: { terms: [1], term: 3 },
    5: { terms: [1, 3], term: 3 },
  };
  const cluster = new Cluster([1, 2, 3, 4, 5], { disks, entriesPerAppend: 1 });
  cluster.cut(5);
  cluster.campaign(1);
  const leader = cluster.node(1);
  while (leader.core.matchIndexes()?.get(actorId(3)) !== 2) {
    cluster.deliver();
    for (const node of cluster.nodes.values()) {
      const isNoop = node.self === 1 && leader.core.role === 'leader';
      if (node.writeUnderWay !== undefined && !isNoop) cluster.persist(node.self);
    }
  }
  assert.ok((leader.core.matchIndexes()?.get(actorId(2)) ?? 0) >= 2);
  assert.equal(leader.core.durableIndex, 2);
  assert.equal(leader.core.commitIndex, 0, 'three of five hold entry 2, and it may still be overwritten by server 5');
  cluster.settle();
  assert.equal(leader.core.commitIndex, 3, 'with the no-op of term 4, everything before it is committed');
});

test('§3.6.2 figure 3.7 (d): a new leader can overwrite an uncommitted entry stored on a majority', () => {
  const disks = {
    1: { terms: [1, 2], term: 4 },
    2: { terms: [1, 2], term: 4 },
    3: { terms: [1, 2], term: 4 },
    4: { terms: [1], term: 3 },
    5: { terms: [1, 3], term: 3 },
  };
  const cluster = new Cluster([1, 2, 3, 4, 5], { disks });
  cluster.campaign(5);
  cluster.settle();
  cluster.campaign(5);
  cluster.settle();
  assert.deepEqual(cluster.leaders, [5]);
  for (const actor of [1, 2, 3, 4]) assert.deepEqual(cluster.node(actor).entries, cluster.node(5).entries);
});

test('§3.8 a follower acknowledges entries only after they are durable', () => {
  const cluster = new Cluster([1, 2, 3]);
  cluster.elect(1);
  cluster.propose(1, 'a');
  cluster.deliver(1, 2);
  assert.deepEqual(cluster.sentBy(2, 'append-result'), []);
  cluster.persist(2);
  assert.deepEqual(
    cluster.sentBy(2, 'append-result').map(({ index }) => index),
    [2],
  );
});

test("§3.8, §10.2.1 the leader's copy counts only once durable, and followers can commit without it", () => {
  const cluster = new Cluster([1, 2, 3]);
  cluster.elect(1);
  cluster.propose(1, 'a');
  cluster.deliver(1, 2);
  cluster.persist(2);
  cluster.deliver(2, 1);
  assert.equal(cluster.node(1).core.commitIndex, 1, "the leader's copy is not durable yet");
  cluster.deliver(1, 3);
  cluster.persist(3);
  cluster.deliver(3, 1);
  assert.equal(cluster.node(1).core.commitIndex, 2, 'two followers are a majority');
  assert.equal(cluster.node(1).core.durableIndex, 1);
});

test('§3.8 acknowledged entries survive a crash, and unacknowledged ones may be lost', () => {
  const cluster = new Cluster([1, 2, 3]);
  cluster.elect(1);
  cluster.propose(1, 'kept');
  cluster.settle();
  cluster.propose(1, 'lost');
  cluster.deliver(1, 2);
  cluster.deliver(1, 3);
  for (const actor of [1, 2, 3]) {
    const disk = cluster.crash(actor);
    assert.deepEqual(
      disk.entries.map(({ data }) => data),
      ['no-op', 'kept'],
    );
  }
});

test('§3.8 a held acknowledgement is discarded if its entries are truncated before it is sent', () => {
  const cluster = new Cluster([1, 2, 3], { disks: { 1: { terms: [1, 1, 1] } } });
  cluster.inject(2, 1, ...append(2, [1, 1, 1], 4, 3));
  cluster.inject(3, 1, ...append(3, [1, 3], 2, 2));
  while (cluster.node(1).writeUnderWay !== undefined) cluster.persist(1);
  assert.deepEqual(
    cluster.sentBy(1, 'append-result').map(({ term: answerTerm, index }) => [answerTerm, index]),
    [
      [3, 1],
      [3, 2],
    ],
  );
});

test('§3.5 appends are pipelined up to the replication window', () => {
  const cluster = new Cluster([1, 2, 3], {
    entriesPerAppend: 1,
    settings: { ...SETTINGS, replicationWindow: { bytes: 300, messages: 16 } },
  });
  cluster.elect(1);
  for (const data of ['a', 'b', 'c', 'd', 'e']) cluster.propose(1, data);
  assert.equal(cluster.inFlight.filter(({ to, message }) => to === 2 && message.type === 'append').length, 3);
  cluster.settle();
  assert.equal(cluster.node(2).core.commitIndex, 6);
});

test('§3.5 a lost append is resent, whatever its position in the pipeline', () => {
  for (const lost of [0, 1, 2]) {
    const cluster = new Cluster([1, 2, 3], { entriesPerAppend: 1 });
    cluster.elect(1);
    for (const data of ['a', 'b', 'c']) cluster.propose(1, data);
    const appends = cluster.inFlight.filter(({ to }) => to === 2);
    cluster.inFlight = cluster.inFlight.filter((packet) => packet !== appends[lost]);
    cluster.settle();
    for (let beat = 0; beat < 12; beat++) {
      cluster.tick(100, 1);
      cluster.settle();
    }
    assert.equal(cluster.node(2).core.commitIndex, 4, `append ${lost} was lost`);
  }
});

test('§4.3 joint: a commit needs a majority of both configurations', () => {
  const cluster = new Cluster([1, 2, 3], { outgoing: [4, 5, 6] });
  cluster.win(1);
  for (const actor of [4, 5]) cluster.cut(actor);
  cluster.settle();
  assert.equal(cluster.node(1).core.commitIndex, 0, 'all new voters but only one old voter');
  cluster.heal();
  for (let beat = 0; beat < 12; beat++) {
    cluster.tick(100, 1);
    cluster.settle();
  }
  assert.equal(cluster.node(1).core.commitIndex, 2);
  assert.equal(cluster.logOf(1), '1:no-op 1:1,2,3', 'and then the leader leaves the joint configuration');
});

test('§4.2.1 a learner receives the log but does not count toward commits', () => {
  const cluster = new Cluster([1, 2], { learners: [3] });
  cluster.win(1);
  cluster.cut(2);
  cluster.propose(1, 'a');
  cluster.settle();
  assert.equal(cluster.logOf(3), '1:no-op 1:a');
  assert.equal(cluster.node(1).core.commitIndex, 0);
});

test('§4.1 a server uses the latest configuration in its log, and reverts it on truncation', () => {
  const first = { voters: [1, 2, 3].map(actorId), outgoing: [], learners: [] };
  const second = { voters: [1, 2, 3, 4].map(actorId), outgoing: first.voters, learners: [] };
  const core = new RaftCore({
    self: actorId(1),
    settings: SETTINGS,
    random: () => 0,
    nowMs: 0,
    hardState: { term: term(1), vote: undefined },
    begin: { index: logIndex(0), term: term(0) },
    termStarts: [],
    lastIndex: logIndex(0),
    configurations: [{ index: logIndex(0), configuration: first }],
    commitIndex: logIndex(0),
  });
  const [plain] = append(1, [1, 1], 1, 2);
  const configured = plain.entries.map((entry) => (entry.index === 2 ? { ...entry, configuration: second } : entry));
  core.step(actorId(2), { ...plain, entries: configured }, 0);
  assert.deepEqual(core.configuration, second);
  core.step(actorId(3), append(2, [1, 2], 2, 2)[0], 0);
  assert.deepEqual(core.configuration, first);
});

test('a response to an append from an old term is not treated as a rejection in the current term', () => {
  const cluster = new Cluster([1, 2, 3]);
  cluster.elect(1);
  for (const data of ['a', 'b']) cluster.propose(1, data);
  cluster.settle();
  cluster.propose(1, 'c');
  const stale = cluster.inFlight.find(({ to, message }) => to === 2 && message.type === 'append');
  assert.ok(stale !== undefined);
  cluster.drop();
  cluster.start(actorId(1), cluster.crash(1));
  cluster.tick(1000);
  cluster.drop();
  cluster.campaign(1);
  while (cluster.node(1).core.role !== 'leader') {
    cluster.deliver();
    for (const node of cluster.nodes.values()) if (node.writeUnderWay !== undefined) cluster.persist(node.self);
  }
  const begins: number[] = [];
  cluster.onSent = ({ message }) => {
    if (message.type === 'append') begins.push(message.previousIndex);
  };
  // Node 2 learns of term 2 and then receives the term 1 append, which has the same previous index as the probe in
  // flight.
  cluster.deliver(1, 2);
  cluster.inject(1, 2, stale.message, stale.entries);
  cluster.deliver(2, 1);
  cluster.settle();
  assert.deepEqual(
    begins.filter((previousIndex) => previousIndex < 3),
    [],
    'nothing that the followers have is sent again',
  );
});

test('throws on a second leader in one term, or on a leader that contradicts the committed log', () => {
  const cluster = new Cluster([1, 2, 3]);
  cluster.elect(1);
  assert.throws(
    () =>
      cluster.inject(2, 1, { type: 'heartbeat', term: term(1), commitIndex: logIndex(0), round: 1, quiesce: false }),
    /two leaders in term 1/,
  );
  assert.throws(() => cluster.inject(1, 2, ...append(2, [2], 1, 1)), /committed/);
  assert.throws(
    () =>
      cluster.inject(1, 3, { type: 'heartbeat', term: term(1), commitIndex: logIndex(9), round: 1, quiesce: false }),
    { code: 'ROLLED_BACK', message: /entry 9 was acknowledged here/ },
  );
});

test('a follower that has forgotten a term does not commit the stale entries that its leader had replaced', () => {
  const cluster = new Cluster([1, 2, 3]);
  cluster.inject(1, 3, ...append(1, [1, 1, 1], 1, 3));
  cluster.persist(3);
  cluster.crashed(3);
  cluster.restart(3);
  assert.throws(
    () =>
      cluster.inject(2, 3, { type: 'heartbeat', term: term(2), commitIndex: logIndex(2), round: 1, quiesce: false }),
    { code: 'ROLLED_BACK' },
  );
  assert.equal(cluster.node(3).core.commitIndex, 0);
});
