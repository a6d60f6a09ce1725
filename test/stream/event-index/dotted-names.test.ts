import assert from 'node:assert/strict';
import { test } from 'node:test';
import { append, deposit, filled } from './filled-stream.js';

const filterOf = (glob: string) => ({ globs: [glob], exclude: [], types: [], where: [], ignoreCase: false });

test('new globs share one pass over the names', async () => {
  const { stream, storage, files } = await filled((at) => ({ ...deposit(at), namespace: `/accounts/${at}/deposited` }));
  const readsOf = async (glob: string) => {
    [storage.readRequests, files.reads] = [0, 0];
    assert.equal((await stream.dots.marked(filterOf(glob))).guardsDots, true);
    return { index: files.reads, log: storage.readRequests };
  };
  const [first, second] = [await readsOf('/accounts/*/deposited'), await readsOf('/accounts/**')];
  assert.ok(second.index < first.index / 2 && second.log < 10, JSON.stringify([first, second]));
});

for (const position of [0, 4321, 9999, 10_050])
  test(`a name with a leading dot is found at position ${position}, also after other globs`, async () => {
    const eventAt = (at: number) => ({ ...deposit(at), ...(at === position && { namespace: '/accounts/7/.note' }) });
    const { cluster, stream } = await filled(eventAt);
    await stream.dots.marked(filterOf('/accounts/*/deposited'));
    await append(cluster, (at) => eventAt(10_000 + at), 100);
    await stream.dots.marked(filterOf('/accounts/*/closed'));
    const message = new RegExp(`would overlook event 0*${position + 1}00001,`);
    await assert.rejects(stream.dots.marked(filterOf('/accounts/*/*')), { code: 'INVALID_ARGUMENT', message });
  });
