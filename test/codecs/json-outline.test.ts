import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS } from '../../src/base/index.ts';
import { JsonOutline } from '../../src/codecs/index.ts';
import { isJsonText } from '../../src/codecs/json/json-value.ts';

function parses(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

test('the scanner accepts exactly what JSON.parse accepts, after any change of one character', () => {
  const valid = ' {"a" : [1, -0.5e+3, {}, [ ], "\\u00e9\\"", {"b":null,"c":[true]}], "" : false } ';
  for (let at = 0; at < valid.length; at++)
    for (const character of ['', ...'{}[],:"\\0.e- \n\u00a0x'])
      for (const removed of [0, 1]) {
        const text = valid.slice(0, at) + character + valid.slice(at + removed);
        assert.equal(isJsonText(text), parses(text), text);
      }
});

test('the unparsed value keeps its text, and is still checked', () => {
  const outlineOf = (data: string) => new JsonOutline(`{"a":{"data":[1]},"d\\u0061ta" : ${data} }`, 'data');
  const outline = outlineOf('[ 9007199254740993 ]');
  assert.deepEqual([outline.unparsed, outline.parse('f')], ['[ 9007199254740993 ]', { a: { data: [1] }, data: [] }]);
  assert.throws(() => outlineOf('[1,]').parse('f'), /f: not JSON: .*trailing commas/);
  assert.throws(() => outlineOf('[{"k":1,"\\u006b":2}]').parse('f'), /duplicate key "k"/);
});

test('only the values outside the unparsed one are limited', () => {
  const text = `{"data":[${'0,'.repeat(LIMITS.jsonValues)}0]}`;
  assert.deepEqual(new JsonOutline(text, 'data').parse('f'), { data: [] });
  assert.throws(() => new JsonOutline(text).parse('f'), { code: 'MESSAGE_TOO_LARGE' });
});
