import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FlotillaError } from '../../src/base/index.ts';

test('instanceof works across separately loaded copies of an error class, and only for that class', async () => {
  const copy = await import(`${import.meta.resolve('../../src/base/errors.ts')}?copy`);
  const [own, others] = [new FlotillaError('NOT_FOUND', 'gone'), new copy.FlotillaError('NOT_FOUND', 'gone')];
  assert.notEqual(copy.FlotillaError, FlotillaError);
  class Special extends FlotillaError {}
  for (const error of [own, others, new Special('INTERNAL', 'a defect')]) assert.ok(error instanceof FlotillaError);
  for (const error of [own, others]) assert.ok(!(error instanceof Special));
  for (const other of [new Error('gone'), { name: 'FlotillaError' }, null])
    assert.ok(!(other instanceof FlotillaError));
});
