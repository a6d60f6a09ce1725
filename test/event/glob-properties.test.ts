/** Compares the glob matcher with a simple reference implementation on generated patterns and names. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { compileGlob } from '../../src/event/index.ts';
import { fc } from '../support/fast-check.ts';
import { referenceGlob } from '../support/selection/reference-glob.ts';

const patternText = fc.string({
  unit: fc.constantFrom('/', '/', '.', 'a', 'b', '*', '**', '?', '[', ']', '!', '-', '$', '😀', '[a]', '[!a]', '/**/'),
  maxLength: 9,
});
const nameText = fc.string({
  unit: fc.constantFrom('/', '/', '.', 'a', 'b', '$', '😀', ']', '-', '!'),
  maxLength: 9,
});

test('agrees with the reference on matches and on invalid patterns', async () => {
  await fc.assert(
    fc.property(patternText, fc.array(nameText, { minLength: 1, maxLength: 12 }), (pattern, names) => {
      const reference = referenceGlob(pattern);
      if (reference === undefined) {
        assert.throws(() => compileGlob(pattern), { code: 'INVALID_ARGUMENT' });
        return;
      }
      const glob = compileGlob(pattern);
      for (const name of names) {
        assert.equal(glob.matches(name), reference(name), `${JSON.stringify(pattern)} on ${JSON.stringify(name)}`);
        if (glob.matches(name)) assert.ok(name.startsWith(glob.literalPrefix));
      }
    }),
    { numRuns: 1500 },
  );
});

test('agrees with the reference on all short patterns and names', () => {
  const names = combinations(['/', '.', 'a'], 5);
  for (const pattern of combinations(['/', '.', 'a', '*', '**', '?'], 4)) {
    const reference = referenceGlob(pattern);
    if (reference === undefined) {
      assert.throws(() => compileGlob(pattern), { code: 'INVALID_ARGUMENT' });
      continue;
    }
    const glob = compileGlob(pattern);
    for (const name of names) {
      if (glob.matches(name) !== reference(name))
        assert.fail(`${JSON.stringify(pattern)} on ${JSON.stringify(name)}: ${glob.matches(name)}`);
    }
  }
});

// The state set of a long pattern spans several words, so each step must carry bits between them.
test('agrees with the reference on long patterns and names', async () => {
  const part = fc.constantFrom(
    '?',
    '[a-c]',
    '[!b]',
    '/',
    '.',
    'b',
    'é',
    '😀',
    'a'.repeat(29),
    'ab'.repeat(16),
    '/b'.repeat(15),
  );
  const wild = fc.constantFrom('*', '/**/', '');
  await fc.assert(
    fc.property(
      fc.array(part, { minLength: 1, maxLength: 8 }),
      fc.array(wild, { maxLength: 3 }),
      fc.iterator(fc.nat(), { minLength: Number.POSITIVE_INFINITY }),
      (parts, wilds, choices) => {
        const choose = (count: number): number => (choices.next().value ?? 0) % count;
        const units = [...parts];
        for (const each of wilds) units.splice(choose(units.length + 1), 0, each);
        const pattern = units.join('');
        const reference = referenceGlob(pattern);
        if (reference === undefined) return;
        // Build near matches by replacing each pattern unit with text that usually matches it.
        const standIns: Record<string, readonly string[]> = {
          '*': ['', 'ab', 'a'.repeat(40)],
          '/**/': ['/', '/b/', `/${'b/'.repeat(20)}`],
        };
        for (let round = 0; round < 8; round++) {
          const name = units
            .map((unit) => {
              const choicesOf =
                standIns[unit] ??
                (unit === '?' || unit.startsWith('[') ? ['a', 'c', 'b', '😀'] : [unit, unit, unit, `${unit}a`]);
              return choicesOf[choose(choicesOf.length)] ?? '';
            })
            .join('');
          assert.equal(compileGlob(pattern).matches(name), reference(name), `${pattern} on ${name}`);
        }
      },
    ),
    { numRuns: 400 },
  );
});

test('a pattern that ends in a slash matches only names that end in a slash', async () => {
  await fc.assert(
    fc.property(patternText, nameText, (pattern, name) => {
      fc.pre(name !== '' && referenceGlob(`${pattern}/`) !== undefined);
      if (compileGlob(`${pattern}/`).matches(name)) assert.ok(name.endsWith('/'), `${pattern}/ on ${name}`);
    }),
  );
});

test('agrees with the reference on paths with several ** components and leading dots', async () => {
  const part = fc.constantFrom('**', '**', '*', 'a', '.a', '*.a', '?', '[!b]*', '');
  const component = fc.constantFrom('a', 'b', '.a', 'b.a', '', '.b');
  await fc.assert(
    fc.property(
      fc.array(part, { minLength: 1, maxLength: 7 }),
      fc.array(component, { minLength: 1, maxLength: 7 }),
      (parts, components) => {
        const pattern = parts.join('/');
        const name = components.join('/');
        fc.pre(pattern !== '');
        assert.equal(compileGlob(pattern).matches(name), referenceGlob(pattern)?.(name), `${pattern} on ${name}`);
      },
    ),
    { numRuns: 2000 },
  );
});

function combinations(units: readonly string[], maxLength: number): string[] {
  let longest = [''];
  const all = [''];
  for (let length = 1; length <= maxLength; length++) {
    longest = longest.flatMap((text) => units.map((unit) => text + unit));
    all.push(...longest);
  }
  return all;
}
