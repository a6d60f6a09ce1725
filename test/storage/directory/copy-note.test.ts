import assert from 'node:assert/strict';
import { test } from 'node:test';
import { markAsCopy, readIdentity } from '../../../src/storage/directory/index.ts';
import { newNode, openNode, scratchDirectory } from '../fixture.ts';

test('the start of a refused copy is not a boot, so a restart loop cannot hide its age from peers', async (context) => {
  const dataDir = await scratchDirectory(context);
  const { directory, close } = await newNode(context, dataDir);
  await markAsCopy(directory, 'the original answered');
  await close();
  const before = await readIdentity(directory.path);
  const refusal = await openNode(context, dataDir).then(
    () => undefined,
    (error: { reason?: string }) => error.reason,
  );
  assert.deepEqual(await readIdentity(directory.path), before);
  assert.equal(refusal, 'COPIED_DIRECTORY');
});
