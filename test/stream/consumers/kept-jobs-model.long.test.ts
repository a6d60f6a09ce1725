/** Under default settings, no sequence of operations and elections loses a job. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FlotillaError, seededRandom } from '../../../src/base/index.js';
import { GROUP_SETTINGS } from '../../support/fakes/consumer-group.js';
import { TestGroup } from './test-group.js';

let moves = 0;

for (let seed = 1; seed <= 6; seed++)
  test(`every accepted job is acknowledged (seed ${seed})`, async () => {
    const random = seededRandom(seed);
    const group = await TestGroup.create({ ackTimeoutMs: 600_000, maxDeliveries: 1000 });
    await group.run(group.stream.changeSettings({ maxBytes: 200_000, maxEvents: 10 }));
    const open = new Set<string>();
    const refused = (error: unknown): void => assert.ok(error instanceof FlotillaError, String(error));
    const work = async (parkedShare: number): Promise<void> => {
      const member = await group.join();
      for (const { id, event } of member.inbox.splice(0)) {
        const isParked = random() < parkedShare;
        await group.settle(member, isParked ? { refused: [{ id, parkedFor: 'invalid' }] } : { acknowledged: [id] });
        if (!isParked) open.delete(event.namespace);
      }
      await member.handle.leave(true);
    };
    const change = (action: 'create' | 'reset' | 'delete', name: string): Promise<void> => {
      const position = group.stream.first.firstCounter - 1;
      return group.finish(
        group.stream.consumers.change({ action, name, position, settings: GROUP_SETTINGS }).catch(refused),
      );
    };
    for (let step = 0; step < 120; step++) {
      await group.append([`/jobs/${step}`], 10_000).then(() => open.add(`/jobs/${step}`), refused);
      const roll = random();
      if (roll < 0.6) await work(0.1);
      else if (roll < 0.64) await group.finish(group.unpark(true));
      else if (roll < 0.68) await change('reset', 'a');
      else if (roll < 0.71) await change('create', 'b');
      else if (roll < 0.85) await change('delete', 'b');
      else if (roll < 0.9) await group.failOver();
      await group.cluster.advance(600);
      moves += group.state.moved?.length ?? 0;
    }
    await group.finish(group.unpark(true));
    for (let round = 0; round < 10 && open.size > 0; round++) await work(0);
    assert.deepEqual([[...open], group.state.skipped, group.state.parkedLoss], [[], 0, undefined]);
  });

test('the seeds cover moved copies', () => assert.ok(moves > 0));
