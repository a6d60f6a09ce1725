import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS, seededRandom } from '../../../src/base/index.ts';
import { scaled } from '../../support/scale.ts';
import { jobs, type TestConsumer, TestGroup } from './test-group.ts';

function exhaustMemory({ stream }: TestGroup): void {
  stream.consumers['options'].budget.groupMemory.changed(LIMITS.groupsBytes);
}

async function parkAll(group: TestGroup, member: TestConsumer): Promise<void> {
  await group.settle(member, { refused: member.inbox.splice(0).map(({ id }) => ({ id, parkedFor: 'invalid' })) });
}

for (let seed = 1; seed <= scaled(6, 200); seed++)
  test(`each delivery is the first event of its key that is neither done nor dropped (seed ${seed})`, async () => {
    const random = seededRandom(seed);
    const below = (limit: number): number => Math.floor(random() * limit);
    const isTight = seed % 2 === 0;
    const group = await TestGroup.create({ holdOnPark: true, maxDeliveries: 2, backoffMs: 100 });
    let open: { counter: number; namespace: string }[] = [];
    const finish = (counters: readonly number[]): void => {
      open = open.filter(({ counter }) => !counters.includes(counter));
    };
    const join = (): Promise<TestConsumer> => {
      if (isTight) exhaustMemory(group);
      return group.join();
    };
    let member = await join();
    const respond = async (mayFail: boolean): Promise<void> => {
      for (const { id, event } of member.inbox.splice(0)) {
        assert.equal(event.id.counter, open.find(({ namespace }) => namespace === event.namespace)?.counter);
        const nack = mayFail && [{}, { parkedFor: 'invalid' }, { isPostponed: true }][below(7)];
        if (!nack) finish([event.id.counter]);
        await group.settle(member, nack ? { refused: [{ id, ...nack }] } : { acknowledged: [id] });
      }
    };
    for (let step = 1; step <= 100; step++) {
      const action = below(10);
      if (step % 40 === 0) member = await group.failOver().then(join);
      else if (action < 3) {
        const namespaces = jobs(6).map(() => `/keys/${below(4)}`);
        open.push(...namespaces.map((namespace, at) => ({ counter: group.stream.state.nextCounter + at, namespace })));
        await group.append(namespaces, isTight ? 20_000 : 0);
      } else if (action === 3) await group.finish(group.unpark(true, () => below(2) === 0));
      else if (action === 4) finish(await group.finish(group.unpark(false, () => below(3) === 0)));
      else if (action === 5) await group.update({ orderBy: [{ namespace: ['/keys/{id}', '/other'][below(2)] }] });
      else await group.cluster.advance(150);
      await respond(true);
    }
    await group.finish(group.unpark(true));
    for (let round = 0; round < 300 && open.length > 0; round++)
      await group.cluster.advance(100).then(() => respond(false));
    assert.deepEqual([open, (await group.stats()).backlog], [[], 0]);
  });

test('held keys leave memory for other keys, and their waiting events are counted in the log', async () => {
  const group = await TestGroup.create({ holdOnPark: true });
  exhaustMemory(group);
  await group.append(jobs(40));
  let member = await group.join();
  await parkAll(group, member);
  for (const _ of [1, 2]) await group.append(jobs(40), 50_000);
  for (const _ of ['first leader', 'second leader']) {
    await group.append(['/free']);
    await group.cluster.advance(3000);
    assert.deepEqual(await group.work(member), [group.stream.state.lastCounter]);
    const listed = await group.finish(group.stream.consumers.jobs('a', 100, () => true));
    assert.deepEqual(
      listed.map(({ key, behind, behindComplete }) => [key, behind, behindComplete]),
      jobs(40).map((key) => [key, 2, true]),
    );
    await group.failOver();
    exhaustMemory(group);
    member = await group.join();
  }
  await group.finish(group.unpark(true));
  assert.equal((await group.work(member)).length, 120);
});

test('a replay is read although the events that wait for it have filled the memory', async () => {
  const group = await TestGroup.create({ holdOnPark: true, order: 'all' });
  await group.append(jobs(6), 100_000);
  const member = await group.join();
  await parkAll(group, member);
  assert.deepEqual(await group.work(member), []);
  await group.finish(group.unpark(true));
  assert.deepEqual(await group.work(member), [1, 2, 3, 4, 5, 6]);
});

test('at the limit of holds, only replays run until there is room again', async (context) => {
  const { parkedHolds } = LIMITS;
  Object.assign(LIMITS, { parkedHolds: 2 });
  context.after(() => Object.assign(LIMITS, { parkedHolds }));
  const group = await TestGroup.create({ holdOnPark: true });
  await group.append(jobs(3));
  await parkAll(group, await group.join());
  await group.failOver();
  await group.append(['/jobs/2', '/free']);
  const member = await group.join();
  assert.deepEqual(await group.work(member), []);
  await group.finish(group.unpark(true, ({ id }) => id.counter < 3));
  assert.deepEqual(await group.work(member), [1, 2, 8]);
});
