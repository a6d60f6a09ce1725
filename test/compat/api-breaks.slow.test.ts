import assert from 'node:assert/strict';
import { test } from 'node:test';
import { apiBreaks } from '../../scripts/compat/api-breaks.ts';
import type { ApiReport, Members } from '../../scripts/compat/api-report.ts';

const reportOf = (signature: Members): ApiReport => ({
  exports: { 'm value f': '$F' },
  types: { $F: { '()': signature } },
});
const callback = (arg0: Members): Members => ({ arg0: { '()': { arg0, returns: 'void' } } });

/** Breaking changes and their expected findings. The reverse of each change is compatible. */
const BREAKS: readonly [what: string, before: Members, after: Members, finding: string][] = [
  ['removing an option', { arg0: { 'a?': 'string' } }, { arg0: {} }, 'arg0.a: removed'],
  ['requiring an option', { arg0: { 'a?': 'string' } }, { arg0: { a: 'string' } }, 'arg0.a: now required'],
  ['requiring an argument', { 'arg0?': 'string' }, { arg0: 'string' }, 'arg0: now required'],
  ['narrowing an argument', { arg0: ['number', 'string'] }, { arg0: 'string' }, 'arg0: no longer number'],
  ['removing a result field', { returns: { a: 'string' } }, { returns: {} }, 'returns.a: removed'],
  ['making a result nullable', { returns: 'string' }, { returns: ['null', 'string'] }, 'returns: may now be null'],
  ['removing an error code', { returns: ['"A"', '"B"'] }, { returns: '"A"' }, 'returns: no longer "B"'],
  ['passing less to a callback', callback({ a: 'string' }), callback({}), 'arg0.().arg0.a: removed'],
];

for (const [what, before, after, finding] of BREAKS) {
  test(`${what} is a breaking change, and the reverse is not`, () => {
    const found = apiBreaks(reportOf(before), reportOf(after));
    assert.ok(found.includes(`F.().${finding}`), found.join('\n'));
    assert.deepEqual(apiBreaks(reportOf(after), reportOf(before)), []);
  });
}

test('removing an export is a breaking change', () => {
  assert.deepEqual(apiBreaks(reportOf({}), { exports: {}, types: {} }), ['m value f: removed']);
});
