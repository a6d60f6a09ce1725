import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS, logIndex } from '../../src/base/index.ts';
import { ImportAdmission } from '../../src/state-machines/stream/imports.ts';

for (const [scope, limit] of [
  [undefined, LIMITS.imports],
  ['tenant', LIMITS.importsPerScope],
] as const)
  test(`new imports wait for each other's commits only at the limit of ${limit}`, () => {
    const admission = new ImportAdmission();
    const stepOf = (at: number) => ({ name: `n${at}`, expectedRevision: '', position: { revision: 'r', scope } });
    const applied = (length: number) => Array.from({ length }, (_, at) => ({ name: `n${at}`, scope }));
    for (let at = 3; at < limit; at++) {
      assert.equal(admission.decide(stepOf(at), applied(3), logIndex(2)), undefined);
      admission.appended(stepOf(at), logIndex(at));
    }
    assert.deepEqual(admission.decide(stepOf(limit), applied(3), logIndex(2)), { kind: 'wait', index: limit - 1 });
    assert.equal(admission.decide(stepOf(limit), applied(limit), logIndex(limit - 1))?.error.code, 'LIMIT_REACHED');
  });
