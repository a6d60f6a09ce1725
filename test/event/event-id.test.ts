import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { actorId, counter, FlotillaError } from '../../src/base/index.ts';
import { formatEventId, parseEventId } from '../../src/event/index.ts';
import { fc } from '../support/fast-check.ts';

const anyId = fc.record(
  {
    counter: fc.maxSafeNat().map((value) => counter(Math.max(1, value))),
    actor: fc.integer({ min: 1, max: 65535 }).map(actorId),
  },
  { noNullPrototype: true },
);

describe('event id', () => {
  test('formats an id as 25 zero-padded digits', () => {
    assert.equal(formatEventId({ counter: counter(1), actor: actorId(1) }), '0000000000000000000100001');
    assert.equal(
      formatEventId({ counter: counter(Number.MAX_SAFE_INTEGER), actor: actorId(65535) }),
      '0000900719925474099165535',
    );
  });

  test('parses the 25-digit form and the counter.actor form', () => {
    assert.deepEqual(parseEventId('0000000000000000000100001', 'id'), { counter: 1, actor: 1 });
    assert.deepEqual(parseEventId('12345.7', 'id'), { counter: 12345, actor: 7 });
    assert.deepEqual(parseEventId('1.65535', 'id'), { counter: 1, actor: 65535 });
    assert.deepEqual(parseEventId('9007199254740991.1', 'id'), { counter: 9007199254740991, actor: 1 });
    assert.deepEqual(parseEventId('0000900719925474099165535', 'id'), { counter: 9007199254740991, actor: 65535 });
  });

  test('both forms round-trip, and formatted ids sort in id order', async () => {
    await fc.assert(
      fc.property(anyId, anyId, (left, right) => {
        assert.deepEqual(parseEventId(formatEventId(left), 'id'), left);
        assert.deepEqual(parseEventId(`${left.counter}.${left.actor}`, 'id'), left);
        const [leftText, rightText] = [formatEventId(left), formatEventId(right)];
        assert.equal(leftText.length, 25);
        const order = left.counter - right.counter || left.actor - right.actor;
        assert.equal(Math.sign(order), leftText < rightText ? -1 : leftText > rightText ? 1 : 0);
      }),
    );
  });

  const refused: readonly (readonly [what: string, text: string])[] = [
    ['nothing', ''],
    ['an id without an actor', '4.'],
    ['an id without a counter', '.4'],
    ['an id in neither form', '7654'],
    ['24 digits', '000000000000000000010001'],
    ['26 digits', '00000000000000000000100001'],
    ['actor 0 in the short form', '5.0'],
    ['actor 0 in the long form', '0000000000000000000500000'],
    ['actor 65536 in the short form', '5.65536'],
    ['actor 65536 in the long form', '0000000000000000000565536'],
    ['actor 99999', '0000000000000000000599999'],
    ['counter 0 in the short form', '0.1'],
    ['counter 0 in the long form', '0000000000000000000000001'],
    ['counter 2^53 in the short form', '9007199254740992.1'],
    ['counter 2^53 in the long form', '0000900719925474099200001'],
    ['the unrepresentable counter 2^53 + 1', '9007199254740993.1'],
    ['counter 2^63', '9223372036854775808.1'],
    ['counter 2^64 - 1', '18446744073709551615.1'],
    ['the largest 25-digit number', '9999999999999999999999999'],
    ['a plus sign', '+5.1'],
    ['a minus sign', '-5.1'],
    ['a sign before the actor', '5.+1'],
    ['a leading space', ' 5.1'],
    ['a trailing space', '5.1 '],
    ['a trailing line break', '5.1\n'],
    ['a line break after 25 digits', '0000000000000000000100001\n'],
    ['an exponent', '1e3.1'],
    ['hexadecimal', '0x1.1'],
    ['Arabic-Indic digits', '\u0661\u0662.\u0661'],
    ['fullwidth digits', '\uff11.\uff11'],
    ['two dots', '1.2.3'],
    ['a comma', '1,2'],
    ['a 21-digit counter', '000000000000000000001.1'],
    ['a 6-digit actor', '1.000001'],
    ['words', '__proto__'],
    ['25 letters', 'abcdefghijklmnopqrstuvwxy'],
  ];
  for (const [what, text] of refused) {
    test(`rejects ${what} and names the field`, () => {
      assert.throws(
        () => parseEventId(text, 'start_after'),
        (error) => {
          assert.ok(error instanceof FlotillaError);
          assert.equal(error.code, 'INVALID_ARGUMENT');
          assert.match(error.message, /^start_after: .* is not an event id: /);
          return true;
        },
      );
    });
  }

  test('the error message is short and on one line for any input', () => {
    for (const text of ['9'.repeat(1_000_000), 'a\nb\u001b[31m', '\ud800']) {
      assert.throws(
        () => parseEventId(text, 'id'),
        (error) =>
          error instanceof FlotillaError && error.message.length < 250 && /^[\x20-\x7e…]*$/.test(error.message),
      );
    }
  });
});
