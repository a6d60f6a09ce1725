import assert from 'node:assert/strict';
import { test } from 'node:test';
import { errorTextUsesIn } from './error-text-rules.ts';

const countIn = (body: string): number => errorTextUsesIn('src/a.ts', `function f() { ${body} }`).length;

test('code that tests or rewrites the text of an error is reported', () => {
  for (const body of [
    "error.message.includes('full')",
    "messageOf(error).replace('a', 'b')",
    'const { message } = error; /full/.test(message)',
    'const why = messageOf(error); if (a) { PATTERN.exec(why); }',
    "(error?.message ?? '').toLowerCase().startsWith('no')",
    "String(error).split(':')",
    "error.message === 'not found'",
    "switch (status.details) { case 'not found': }",
  ])
    assert.equal(countIn(body), 1, body);
});

test('code that quotes or shortens a message, or tests a code or a reason, is accepted', () => {
  for (const body of [
    "throw new Error('failed: ' + error.message)",
    'error.message.slice(0, 80)',
    "error.reason === 'INVALID_TOKEN'",
    '/^E/.test(error.code)',
    "const why = name; why.includes('a')",
  ])
    assert.equal(countIn(body), 0, body);
});
