import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, LIMITS } from '../../src/base/index.ts';
import { packBody } from '../../src/codecs/index.ts';
import { memberOf } from '../support/fakes/group-parts.ts';
import { TestCluster } from '../support/fakes/test-cluster.ts';

async function append(cluster: TestCluster, records: number): Promise<void> {
  for (let at = 0; at < records; at++) {
    const body = packBody([{ namespace: '/a', data: new Uint8Array(0) }]);
    await Promise.all([cluster.stream(1).submit(body), cluster.settle()]);
  }
}

/** Makes each record take a whole time slice, and lets the next slice start 200 ms later. */
function slowDown(cluster: TestCluster, actor: number): void {
  const { state } = cluster.stream(actor).group;
  const soon = (run: () => void) => cluster.node(actor).clock.after(200, run);
  Reflect.set(state, 'options', { ...state['options'], clock: { nowMs: () => 10 * state.appliedIndex, soon } });
}

for (const reports of [true, false]) {
  const title = reports
    ? 'a learner is promoted only once it has applied the log, even if no append follows'
    : 'a learner that does not report unapplied entries is promoted once it has stored the log';
  test(title, async () => {
    const cluster = new TestCluster({ founders: [1], spares: [2] });
    cluster.start(2);
    await cluster.elect(1);
    await append(cluster, 30);
    slowDown(cluster, 2);
    const [leader, learner] = [cluster.stream(1).group, cluster.stream(2).group];
    const onMessage = leader.onMessage.bind(leader);
    leader.onMessage = (from, message, records) => {
      if (!reports) Reflect.deleteProperty(message, 'unapplied');
      onMessage(from, message, records);
    };
    const change = leader.members.change([{ actor: actorId(2), to: 'learner' }], [memberOf(actorId(2))]);
    await Promise.all([change, cluster.advance(1500)]);
    assert.equal(learner.tail.index, leader.tail.index);
    assert.ok(learner.state.appliedIndex < 15);
    assert.deepEqual(leader.membership.voters, reports ? [1] : [1, 2]);
    await cluster.advance(3000);
    assert.deepEqual(leader.membership.voters, [1, 2]);
    assert.deepEqual(learner.state.machine.encode(), leader.state.machine.encode());
  });
}

test('a learner reports unapplied entries before it has received the record that adds it', async (context) => {
  const { appendMessageBytes } = LIMITS;
  Object.assign(LIMITS, { appendMessageBytes: 4096 });
  context.after(() => void Object.assign(LIMITS, { appendMessageBytes }));
  const cluster = new TestCluster({ founders: [1], spares: [2] });
  cluster.start(2);
  await cluster.elect(1);
  await append(cluster, 100);
  slowDown(cluster, 2);
  const [leader, learner] = [cluster.stream(1).group, cluster.stream(2).group];
  const onMessage = learner.onMessage.bind(learner);
  learner.onMessage = (from, message, records) => {
    if (learner.tail.index === 0) onMessage(from, message, records);
  };
  const { mock } = context.mock.method(leader, 'onMessage');
  const change = leader.members.change([{ actor: actorId(2), to: 'learner' }], [memberOf(actorId(2))]);
  await Promise.all([change, cluster.advance(500)]);
  assert.deepEqual(learner.membership.learners, []);
  assert.ok(mock.calls.some(({ arguments: [, message] }) => 'unapplied' in message));
});

test('a new leader that is still applying its log does not enforce an outdated retention limit', async () => {
  const cluster = new TestCluster();
  await cluster.elect(1);
  cluster.cut(2);
  await Promise.all([cluster.stream(1).changeSettings({ maxEvents: 2 }), cluster.propagateCommit()]);
  await append(cluster, 30);
  await Promise.all([cluster.stream(1).changeSettings({ maxEvents: 1000 }), cluster.settle()]);
  slowDown(cluster, 2);
  cluster.heal();
  await cluster.advance(300);
  await Promise.all([cluster.stream(1).group.transferLeadership(1000, actorId(2)), cluster.advance(5000)]);
  assert.equal(cluster.stream(2).group.isEstablishedLeader, true);
  assert.equal(cluster.stream(2).state.begin.firstCounter, 1);
});
