import assert from 'node:assert/strict';
import { test } from 'node:test';
import { returnsLiteral } from '../../../src/client/typed/derived-tags.ts';

test('only an object literal with plain keys proves which tags a function derives', () => {
  const sources = {
    '({ data }) => ({ email: lower(data.email), to: [data.a, data.b] })': true,
    'e=>({user:e.params.id})': true,
    'tags({ data }) { if (data.vat) return { vat: data.vat }; return {}; }': true,
    '({ data }) => tagsOf(data)': false,
    '({ data }) => tagsOf(data, () => { return { a: 1 }; })': false,
    '({ data }) => ({ a: 1, ...tagsOf(data) })': false,
    '({ data }) => ({ a: 1, [nameOf(data)]: 1 })': false,
    '({ data }) => data.isFirm ? tagsOf(data) : ({ a: 1 })': false,
    '({ data }) => ({ firm: ofFirm })[data.kind]({ data })': false,
    '({ data }) => { if (data.isFirm) return tagsOf(data); return { a: 1 }; }': false,
    'function () { [native code] }': false,
  };
  for (const [source, expected] of Object.entries(sources))
    assert.equal(returnsLiteral(Object.assign(() => ({}), { toString: () => source })), expected, source);
});
