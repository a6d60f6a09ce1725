import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, type Member } from '../../src/base/index.ts';
import { SUPPORTED_VERSIONS } from '../../src/codecs/index.ts';
import { foundedBy, type Introduction, nextStep, type Round } from '../../src/peer/founding.ts';

const member = (actor: number, instance = String(actor).repeat(32)): Member => ({
  actor: actorId(actor),
  instance,
  address: `node${actor}:1`,
});
const ONE = member(1);
const TWO = member(2);
const THREE = member(3);

const SILENT_THREE = { address: 'node3:1', reason: 'no answer from node3:1' };

const node = (self: Member, known: readonly Member[], promised: readonly Member[] = []): Introduction => ({
  self,
  clusterId: '',
  clusterMembers: [],
  peerAddresses: [],
  known,
  promised,
  without: [],
  versions: SUPPORTED_VERSIONS,
});

const round = (changes: Partial<Round>): Round => ({
  self: ONE,
  versions: SUPPORTED_VERSIONS,
  promised: undefined,
  reported: [ONE, TWO],
  nodes: [node(TWO, [ONE, TWO])],
  silent: [],
  without: [],
  ...changes,
});

test('a node agrees to bootstrap once all nodes have reported the same initial members for a full round', () => {
  assert.deepEqual(nextStep(round({})), { kind: 'promise', founders: [ONE, TWO] });
});

test('a node waits while another node reports a larger set of founders', () => {
  // Node 3 has just contacted node 2. A promise of only nodes 1 and 2 would conflict with node 2's set.
  const step = nextStep(round({ nodes: [node(TWO, [ONE, TWO, THREE])] }));
  assert.equal(step.kind, 'wait');
});

test('a node waits until it has itself reported the set of founders for a full round', () => {
  // Node 2 may have seen the larger set that this node reported earlier, and may be about to promise it.
  assert.equal(nextStep(round({ reported: [ONE, TWO, THREE] })).kind, 'wait');
  assert.equal(nextStep(round({ reported: [ONE] })).kind, 'wait');
});

test('a node waits for an unresponsive peer address and reports it', () => {
  assert.deepEqual(nextStep(round({ silent: [SILENT_THREE] })), {
    kind: 'wait',
    reasons: ['no answer from node3:1', 'to stop waiting, run: flotilla cluster form --without node3:1'],
  });
});

test('a node promises to found the cluster without an unresponsive address that is optional', () => {
  const promise = { kind: 'promise', founders: [ONE, TWO] };
  assert.deepEqual(nextStep(round({ silent: [SILENT_THREE], without: ['node3:1'] })), promise);
  const reported = { ...node(TWO, [ONE, TWO]), without: ['node3:1'] };
  assert.deepEqual(
    nextStep(round({ silent: [SILENT_THREE], nodes: [reported] })),
    promise,
    'the mark was set on the other node',
  );
});

test('a node at an optional address counts as a normal founder if it responds', () => {
  const step = nextStep(
    round({ without: ['node3:1'], nodes: [node(TWO, [ONE, TWO]), node(THREE, [ONE, TWO, THREE])] }),
  );
  assert.equal(step.kind, 'wait', 'node 2 has not contacted it');
});

test('a cluster never forms unless the reachable nodes outnumber the unresponsive ones', () => {
  const silent = ['node3:1', 'node4:1'].map((address) => ({ address, reason: `no answer from ${address}` }));
  const step = nextStep(round({ silent, without: ['node3:1', 'node4:1'] }));
  assert.ok(step.kind === 'wait' && /do not outnumber the 2/.test(step.reasons.join()));
});

test('marking an address as optional does not cancel an existing founding promise', () => {
  const all = [ONE, TWO, THREE];
  const step = nextStep(
    round({ promised: all, nodes: [node(TWO, all, all)], silent: [SILENT_THREE], without: ['node3:1'] }),
  );
  assert.deepEqual(step, { kind: 'wait', reasons: ['node 3 (node3:1) does not answer'] });
});

test("a node adopts another node's founding promise that includes it, even if a peer is silent", () => {
  const all = [ONE, TWO, THREE];
  const step = nextStep(round({ nodes: [node(TWO, all, all)], silent: [SILENT_THREE] }));
  assert.deepEqual(step, { kind: 'promise', founders: all });
});

test("a node waits if another node's founding promise does not include it", () => {
  const step = nextStep(round({ nodes: [node(TWO, [TWO, THREE], [TWO, THREE])] }));
  assert.ok(step.kind === 'wait' && /is forming a cluster without this node/.test(step.reasons.join()));
});

test('a founding promise that names a lost data directory fails with FOREIGN_NODE and instructions', () => {
  const lost = member(1, 'a'.repeat(32));
  assert.throws(() => nextStep(round({ nodes: [node(TWO, [lost, TWO], [lost, TWO])] })), {
    code: 'FOREIGN_NODE',
    message: /if it is lost/,
  });
});

test('a node that has promised to found the cluster waits until every founder has promised', () => {
  const all = [ONE, TWO, THREE];
  const step = nextStep(round({ promised: all, nodes: [node(TWO, all, all), node(THREE, all)] }));
  assert.deepEqual(step, { kind: 'wait', reasons: ['node 3 (node3:1) has not agreed to the founding members yet'] });
  const done = nextStep(round({ promised: all, nodes: [node(TWO, all, all), node(THREE, all, all)] }));
  assert.deepEqual(done, { kind: 'found', founded: foundedBy(all) });
});

test('conflicting founding promises never form a cluster, and the node explains how to recover', () => {
  const step = nextStep(
    round({
      promised: [ONE, TWO, THREE],
      nodes: [node(TWO, [ONE, TWO], [ONE, TWO]), node(THREE, [], [ONE, TWO, THREE])],
    }),
  );
  assert.ok(step.kind === 'wait' && /remove their data directories/.test(step.reasons.join()));
});

test('the cluster id depends only on actor ids and instances', () => {
  const { clusterId } = foundedBy([TWO, ONE]);
  assert.equal(foundedBy([ONE, { ...TWO, address: 'elsewhere:9' }]).clusterId, clusterId);
  assert.notEqual(foundedBy([ONE, member(2, 'b'.repeat(32))]).clusterId, clusterId);
});

test('incompatible protocol versions fail with UPGRADE_NEEDED, naming the node to upgrade', () => {
  const lowest = SUPPORTED_VERSIONS.highest + 1;
  const newer = { ...node(TWO, [ONE, TWO]), versions: { lowest, highest: lowest + 1 } };
  assert.throws(() => nextStep(round({ nodes: [newer] })), {
    code: 'UPGRADE_NEEDED',
    message: new RegExp(`node2:1 speaks protocol ${lowest}-${lowest + 1}.*upgrade this node`),
  });
});

const CLUSTER = 'c'.repeat(32);
const FORMER = { clusterId: CLUSTER, instance: '9'.repeat(32) };
const inCluster = (seatOfOne: Member, clusterId = CLUSTER): Introduction => ({
  ...node(TWO, [TWO]),
  clusterId,
  clusterMembers: [seatOfOne, TWO, THREE],
});

test('a resyncing node requests to join, even if it has already replaced its predecessor', () => {
  for (const seat of [member(1, FORMER.instance), ONE]) {
    assert.equal(nextStep(round({ predecessor: FORMER, nodes: [inCluster(seat)] })).kind, 'join');
  }
});

test('a resyncing node never founds a new cluster', () => {
  // Node 2 is also resyncing after corruption, so it has no cluster either.
  const step = nextStep(round({ predecessor: FORMER }));
  assert.deepEqual(step, { kind: 'wait', reasons: [`no member of cluster ${CLUSTER} has answered yet`] });
});

test('a node whose actor id appears taken still requests to join and lets the leader decide', () => {
  const taken = nextStep(round({ nodes: [inCluster(member(1, '8'.repeat(32)))] }));
  assert.ok(taken.kind === 'join' && /actor id 1 is taken/.test(taken.warnings.join()));
  const free = nextStep(round({ nodes: [inCluster(THREE)] }));
  assert.ok(free.kind === 'join' && free.warnings.length === 0);
});

test('a resyncing node fails with FOREIGN_NODE if its peers belong to another cluster', () => {
  assert.throws(
    () => nextStep(round({ predecessor: FORMER, nodes: [inCluster(member(1, FORMER.instance), 'd'.repeat(32))] })),
    {
      code: 'FOREIGN_NODE',
      message: /specify peers of that cluster/,
    },
  );
});
