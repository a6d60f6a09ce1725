import assert from 'node:assert/strict';
import { test } from 'node:test';
import { compileErasureSelector } from '../../../src/codecs/index.ts';
import { trackPromise } from '../../support/fakes/group-parts.ts';
import { append, deposit, filled, finished } from './filled-stream.ts';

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

const withNotes = (isNote: (at: number) => boolean) => (at: number) => ({
  ...deposit(at),
  namespace: `/accounts/${at}/${isNote(at) ? '.note' : 'deposited'}`,
});

test('a match does not cause a listing of all names', async (context) => {
  const { stream } = await filled(withNotes((at) => at === 9999));
  const { mock } = context.mock.method(stream, 'namespaces');
  await assert.rejects(stream.dots.marked(filterOf('/accounts/*/*')), /would overlook event 0*1000000001,/);
  assert.equal(mock.callCount(), 1);
});

test('the names of erased and removed events neither count nor hide another one', async () => {
  const { cluster, stream } = await filled(withNotes((at) => [900, 8000, 9000].includes(at)));
  const erase = (id: string) =>
    finished(
      cluster,
      stream.eraser.erase({ selector: compileErasureSelector({ ids: [id] }), account: '', reason: '' }),
    );
  trackPromise(stream.changeSettings({ maxEvents: 7000 }));
  await cluster.advanceUntil('events are removed', 60_000, () => stream.first.firstCounter > 901);
  await erase('8001.1');
  await assert.rejects(stream.dots.marked(filterOf('/accounts/*/*')), /would overlook event 0*900100001,/);
  await erase('9001.1');
  assert.equal((await stream.dots.marked(filterOf('/accounts/*/*'))).guardsDots, true);
});

test('among many names with a leading dot, the one whose event has the type is found', async () => {
  const noted = withNotes((at) => at >= 7000 && at < 9000);
  const { stream } = await filled((at) => ({ ...noted(at), ...(at === 8999 && { type: 'rare' }) }));
  const marked = (type: string) => stream.dots.marked({ ...filterOf('/accounts/*/*'), types: [type] });
  await assert.rejects(marked('rare'), /would overlook event 0*900000001,/);
  assert.equal((await marked('absent')).guardsDots, true);
});
