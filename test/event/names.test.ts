import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { checkNamespace, checkStreamName, isSystemNamespace, namespaceProblem } from '../../src/event/index.ts';
import { utf8Length } from '../../src/event/text.ts';
import { fc } from '../support/fast-check.ts';

describe('namespace', () => {
  const taken = [
    '/food/breakfast/eggs',
    'foo',
    '/',
    '$a',
    '/a/$b',
    ' a',
    'a ',
    '/a b',
    'é',
    '日本/語',
    '😀',
    '\ufeff/a',
    '\u200b',
    '__proto__',
    '..',
    '%00',
    '\u00a0a',
  ];
  for (const namespace of [...taken, 'a'.repeat(1024), 'é'.repeat(512), '😀'.repeat(256)]) {
    test(`accepts ${JSON.stringify(namespace.slice(0, 30))} of ${namespace.length} characters`, () =>
      checkNamespace(namespace, 'namespace'));
  }

  const refused: readonly (readonly [what: string, namespace: string, why: RegExp])[] = [
    ['the empty name', '', /must not be empty/],
    ['1,025 bytes', 'a'.repeat(1025), /longer than 1024 bytes/],
    ['1,025 bytes in 1,024 characters', `é${'a'.repeat(1023)}`, /longer than 1024 bytes/],
    ['1,026 bytes in 513 characters', 'é'.repeat(513), /longer than 1024 bytes/],
    ['1,028 bytes in 514 UTF-16 code units', '😀'.repeat(257), /longer than 1024 bytes/],
    ['ten million characters', 'a'.repeat(10_000_000), /longer than 1024 bytes/],
    ['NUL', '/a\0b', /control character/],
    ['a line break', '/a\n', /control character/],
    ['a tab', '\t/a', /control character/],
    ['DEL', '/a\x7f', /control character/],
    ['the first C1 control character', '/a\x80', /control character/],
    ['the last C1 control character', '/a\x9f', /control character/],
    ['a control character beside other text', '/é\x1b', /control character/],
    ['a space', ' ', /only white space/],
    ['spaces', '   ', /only white space/],
    ['Unicode spaces', '\u00a0\u2003\u3000\u2028', /only white space/],
    ['a lone high surrogate', '/a\ud800', /lone surrogate/],
    ['a lone high surrogate in the middle', '/\ud800a', /lone surrogate/],
    ['a lone low surrogate', '\udc00/a', /lone surrogate/],
    ['surrogates in the wrong order', '\udc00\ud800', /lone surrogate/],
    ['the reserved prefix', '/$', /is reserved/],
    ['a system namespace', '/$parked/a', /is reserved/],
  ];
  for (const [what, namespace, why] of refused) {
    test(`rejects ${what} and names the field`, () => {
      assert.throws(
        () => checkNamespace(namespace, 'events[3].namespace'),
        (error: Error & { code?: string }) =>
          error.code === 'INVALID_ARGUMENT' &&
          error.message.startsWith('events[3].namespace: ') &&
          why.test(error.message) &&
          error.message.length < 600,
      );
    });
  }

  test('system namespaces start with a slash and a dollar sign', () => {
    assert.equal(isSystemNamespace('/$'), true);
    assert.equal(isSystemNamespace('$/'), false);
  });

  test('namespace validation agrees with a reference definition on arbitrary text', async () => {
    const unit = fc.oneof(
      fc.constantFrom('\ud83d', '\ude00', ' ', '\u00a0', '\x85', '\x7f', '\0', '/', '$', 'a', 'é'),
      fc.integer({ min: 0, max: 0x10ffff }).map((codePoint) => String.fromCodePoint(codePoint)),
    );
    await fc.assert(
      fc.property(
        fc.array(unit, { maxLength: 6 }).map((units) => units.join('')),
        (text) => {
          const wellFormed = !/\p{Surrogate}/u.test(text);
          const valid =
            text !== '' &&
            wellFormed &&
            !/\p{Cc}/u.test(text) &&
            !/^[\s\ufeff]*$/u.test(text) &&
            !text.startsWith('/$');
          assert.equal(namespaceProblem(text) === undefined, valid, JSON.stringify(text));
          assert.equal(utf8Length(text), wellFormed ? Buffer.byteLength(text) : undefined);
        },
      ),
      { numRuns: 600 },
    );
  });
});

describe('stream name', () => {
  test('accepts 1 to 50 characters from A-Z, a-z, 0-9, dot, underscore and hyphen', () => {
    for (const name of ['default', 'a', 'A-Z_0.9', '-', 'x'.repeat(50)]) checkStreamName(name, 'stream');
  });

  for (const name of ['', 'x'.repeat(51), 'a b', 'a/b', 'é', 'a\n', 'a:b', '\0', '\ud800', 'x'.repeat(1_000_000)]) {
    test(`rejects ${JSON.stringify(name.slice(0, 20))} of ${name.length} characters`, () => {
      assert.throws(() => checkStreamName(name, 'stream'), { code: 'INVALID_ARGUMENT', message: /^stream: .{1,200}$/ });
    });
  }
});
