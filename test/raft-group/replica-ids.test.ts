import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, groupId, logIndex, term } from '../../src/base/index.ts';
import { type IndexedConfiguration, IndexedHistory, type Message, replicaInstance } from '../../src/raft/index.ts';
import { ReplicaIds } from '../../src/raft-group/replica-ids.ts';

const PEER = { actor: actorId(2), instance: 'peer' };
const [AT, IN] = [logIndex(5), term(3)];

/** Returns a leader with replica id `own`, whose configuration at index 5 has replica id `listed` for the peer. */
function leader(own: number | undefined, listed: number | undefined) {
  const members = [replicaInstance({ actor: actorId(1), instance: 'self' }, own), replicaInstance(PEER, listed)];
  const configuration = { voters: members.map(({ actor }) => actor), outgoing: [], learners: [], members };
  const configurations = new IndexedHistory<IndexedConfiguration>([{ index: AT, configuration }]);
  const core = { configuration, configurations, role: 'leader' as const, term: IN };
  const sent: Message[] = [];
  const transport = { send: (_to: unknown, _group: unknown, message: Message) => sent.push(message) > 0 };
  return { core, sent, ids: new ReplicaIds({ group: groupId(1), own, core, transport, onWaiting: () => undefined }) };
}

test('votes and acknowledgements count only from the listed replica, not from an earlier or later one', () => {
  const { ids } = leader(undefined, 7);
  const replies: Message[] = [
    { type: 'append-result', term: IN, accepted: true, index: AT, hintIndex: AT, hintTerm: IN },
    { type: 'vote-response', term: IN, granted: true, preVote: false },
    { type: 'heartbeat-result', term: IN, round: 1, quiesced: false },
  ];
  for (const reply of replies) {
    const accepted = [undefined, 7, 8].map((fromReplica) => ids.accepts(PEER.actor, { ...reply, fromReplica }));
    assert.deepEqual(accepted, [false, true, false], reply.type);
  }
});

test('a replacement replica rejects a message for its predecessor and replies with its own id', () => {
  const { ids, sent } = leader(7, undefined);
  assert.equal(ids.accepts(PEER.actor, { type: 'timeout-now', term: IN, toReplica: 7 }), true);
  assert.equal(ids.accepts(PEER.actor, { type: 'timeout-now', term: IN }), false);
  assert.deepEqual(sent, [{ type: 'replica-notice', term: 0, rejected: 0, fromReplica: 7, toReplica: undefined }]);
});

test('a replica counts as replaced only after its configured id is rejected, and only in that term', () => {
  const { ids, core } = leader(undefined, 7);
  const afterNotice = (fromReplica: number, rejected?: number): number | undefined => {
    ids.accepts(PEER.actor, { type: 'replica-notice', term: term(0), fromReplica, rejected });
    return ids.currentOn(PEER).replica;
  };
  assert.deepEqual([afterNotice(6, 0), afterNotice(6), afterNotice(8, 7)], [7, 7, 8]);
  assert.deepEqual(ids.replaced, [{ ...PEER, replica: 7 }]);
  core.term = term(4);
  assert.deepEqual(ids.replaced, []);
});

test('a replacement replica is admitted only from the index of the configuration that lists it', () => {
  const { ids } = leader(7, undefined);
  assert.deepEqual([ids.isAdmittedAt(logIndex(4)), ids.isAdmittedAt(AT)], [false, true]);
});
