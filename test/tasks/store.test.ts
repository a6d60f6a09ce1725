import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FlotillaError } from '../../src/base/index.ts';
import { loadRun } from '../../src/tasks/index.ts';

const START = {
  id: '0000000000000000000100001',
  namespace: '/_tasks/mail/a',
  type: 'start',
  timestamp: new Date(0),
  tags: [],
  metadata: new Map(),
  text: () => '"hello"',
};

test('a run is loaded although retention overtakes some of its reads', async () => {
  for (const overtaken of [[1], [2], [2, 3], [1, 3, 4]]) {
    let reads = 0;
    const read = async ({ backwards }) => {
      if (overtaken.includes(++reads)) throw new FlotillaError('POSITION_REMOVED', 'the next event is not retained');
      return { events: backwards ? [] : [START], basis: { endId: START.id, erasureGeneration: 0 } };
    };
    assert.equal((await loadRun({ read }, { task: 'mail', id: 'a' })).view.record.input, 'hello');
  }
});
