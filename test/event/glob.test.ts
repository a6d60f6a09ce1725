import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { FlotillaError } from '../../src/base/index.ts';
import { compileGlob, DEFAULT_GLOB } from '../../src/event/index.ts';
import { scaled } from '../support/scale.ts';

/** Each row has a pattern, names that match it and names that do not. */
const TABLE: readonly (readonly [pattern: string, matching: readonly string[], other: readonly string[]])[] = [
  // Examples from the specification.
  ['/*', ['/foo', '/'], ['/foo/bar', 'foo', '/foo/', '/.foo', '']],
  ['/*suffix', ['/foo_suffix', '/suffix'], ['/suffixPlusMore', '/foo/suffix', '/.suffix']],
  [
    '/foo/**/bar',
    ['/foo/bar', '/foo/x/y/bar', '/foo//bar', '/foo/bar/bar'],
    ['/foo', '/foo/bar/', '/foobar', '/foo/.x/bar', '/foo/x'],
  ],
  [
    '/root/**/foo/bar*',
    ['/root/foo/barista', '/root/foo/foo/bar', '/root/foo/bar'],
    ['/root/bar', '/root/foo/x/bar', '/root/foo/bar/x'],
  ],
  [
    '/foo/**',
    ['/foo/', '/foo/a', '/foo/a/b', '/foo/a/', '/foo//'],
    ['/foo', '/foobar', '/foo/.a', '/foo/a/.b', '/foo/.a/b', 'foo/a'],
  ],
  ['**/foo', ['/foo', 'foo', 'a/foo', '/a/b/foo', '//foo'], ['/foo/', 'xfoo', '/.a/foo', '/foo/a']],
  ['/**/**/', ['/', '/a/', '/a/b/'], ['/a', 'a/', '', '/.a/']],
  ['/**/', ['/', '/a/', '/a/b/'], ['/a', 'a/', '', '/.a/']],
  // A pattern that ends in a slash matches only names that end in a slash.
  ['**/', ['/', 'a/', 'a/b/', '/a/', '//'], ['a', '/a', '.a/', '/.a/', 'a/b']],
  ['**/**/', ['/', 'a/', 'a/b/', '/a/'], ['a', '/a', '.a/']],
  ['/**/**/**/', ['/', '/a/', '/a/b/', '//'], ['/a', 'a/', '/.a/', '/a/.b/']],
  ['/foo/**/', ['/foo/', '/foo/a/', '/foo//', '/foo/a/b/'], ['/foo', '/foo/a', '/foo/.a/', '/foobar/']],
  ['/*/', ['/a/', '//'], ['/a', '/', '/.a/', '/a/b/']],
  ['/foo/', ['/foo/'], ['/foo', '/foo//', '/foo/a']],
  ['/$a/**/', ['/$a/', '/$a/b/'], ['/$a', '/$a/b', '/a/']],
  ['/*.x', ['/.x', '/a.x', '/a.b.x'], ['/.a.x', '/x', '/.xy']],
  ['[*]', ['*'], ['a', '']],
  ['[]]', [']'], ['[', '[]]']],
  ['[!]]', ['a', '['], [']', '.', '/', 'ab']],
  ['[z-a]', [], ['a', 'z', 'm', '-']],
  ['[!z-a]', ['a', '-'], ['.', '/', '']],
  ['[a-]', ['a', '-'], ['b']],
  ['[-a]', ['a', '-'], ['b']],
  ['[!-a]', ['b'], ['a', '-']],
  ['[a-c-e]', ['a', 'b', 'c', '-', 'e'], ['d']],
  ['[--0]', ['-', '0'], ['1', ',']],
  ['[]-a]', [']', '^', '_', '`', 'a'], ['-', 'b']],
  ['[!!]', ['a'], ['!']],
  ['[a!]', ['a', '!'], ['b']],
  ['[^a]', ['^', 'a'], ['b']],
  ['[[]', ['['], [']']],
  ['[\\]', ['\\'], [']']],
  ['[?]', ['?'], ['a']],
  ['[**]', ['*'], ['**', 'a']],
  ['/x[a/b]', ['/xa', '/xb'], ['/x/', '/x']],
  ['/x[!a]', ['/xb', '/x.'], ['/x/', '/xa', '/x']],
  ['/x[+-9]y', ['/x.y', '/x0y'], ['/x/y']],
  // A leading dot.
  ['/.x', ['/.x'], ['/x']],
  ['/?x', ['/ax'], ['/.x', '//x', '/x']],
  ['/[.]x', [], ['/.x']],
  ['/[!a]x', ['/bx'], ['/.x']],
  ['/*[.]x', ['/a.x'], ['/.x']],
  ['/*?x', ['/ax', '/a.x'], ['/.x']],
  ['/*.*', ['/.x', '/a.b', '/.', '/..'], ['/x']],
  ['/a*', ['/a.b', '/a.'], ['/.a']],
  ['.*', ['.', '.a', '..'], ['a', 'a.']],
  ['*', ['a', ''], ['.a', '/a', 'a/']],
  ['**/.x', ['.x', '/.x', 'a/.x'], ['.a/.x', 'x']],
  ['/**/.x/**', ['/.x/', '/.x/a', '/a/.x/b'], ['/.x', '/.x/.a']],
  // Neither lazy nor greedy matching of the middle component works for every name.
  ['**/*.x/**/c', ['y.x/.x/c', '.x/c', 'y.x/c', 'y.x/z/c', 'a/y.x/y.x/c'], ['y.x/.y/c', '.x/.x/c']],
  ['**/a/**/b', ['a/b', 'a/a/b/b', '/x/a/y/b', 'b/a/b'], ['b/a', 'a', 'a/.c/b', 'a/b/c']],
  // Patterns that look like the match-all glob but are not.
  ['**', ['a', '/a', '/a/b', '/', ''], ['.a', '/.a', '/a/.b', '/$a']],
  ['/**', ['/', '/a', '/a/b', '/a/'], ['a', '/.a', '/a/.b', '/$a']],
  ['**/*/*', ['/a', 'a/b', '/'], ['a', '/.a', '/$a/b']],
  ['/*/**/*', ['/a/b', '//', '/a/'], ['/a', '/.a/b']],
  // Match-all globs.
  ['/**/*', ['a', '/a', '.a', '/.a', '/a/.b/c', '/', '$a', 'a/$b', '//$', '/a/$'], ['/$', '/$a', '/$a/b']],
  ['**/*', ['a', '/a', '.a', '/.a', '/a/.b/c', '/', '$a'], ['/$', '/$a', '/$a/b']],
  ['/**/**/*', ['a', '/.a'], ['/$a']],
  // System namespaces.
  ['/$*', ['/$', '/$a'], ['/$a/b', '/a', '$']],
  ['/$a/**', ['/$a/', '/$a/b/c'], ['/$a', '/$b/c']],
  ['/$parked/*/x', ['/$parked/g/x'], ['/$parked/x']],
  ['/?a', ['/ba'], ['/$a']],
  ['/[$]a', [], ['/$a']],
  ['/*a', ['/a'], ['/$a']],
  ['/**/a', ['/a', '/b/a', '/b/$x/a'], ['/$x/a']],
  ['*/$a', ['x/$a'], ['/$a']],
  // Literals.
  ['a]', ['a]'], ['a']],
  ['\\*', ['\\', '\\x'], ['*', 'x']],
  ['{a,b}', ['{a,b}'], ['a', 'b']],
  ['a.c', ['a.c'], ['abc']],
  ['(a|b)+$^', ['(a|b)+$^'], ['a']],
  ['/foo', ['/foo'], ['/FOO', '/foo/', 'foo', '/fooo']],
  ['foo//bar', ['foo//bar'], ['foo/bar', 'foo/x/bar']],
  // Code points.
  ['/?', ['/é', '/😀', '/\u{10ffff}'], ['/😀😀', '/']],
  ['/??', ['/😀a', '/ab'], ['/😀']],
  ['/[😀-😂]', ['/😀', '/😁', '/😂'], ['/😃', '/a', '/\u{1f600}\u{1f600}']],
  ['/[!a]', ['/😀'], ['/a']],
  ['/*😀', ['/😀', '/😀😀', '/a😀'], ['/a', '/😁']],
  ['/*[!😀]b', ['/ab', '/😀ab'], ['/😀b']],
  ['/*[é]*', ['/é', '/aéb'], ['/e']],
  ['é', ['é'], ['e\u0301']],
  // An empty component counts as a component.
  ['/foo/*', ['/foo/', '/foo/a'], ['/foo', '/foo/a/']],
  ['/foo/*/bar', ['/foo//bar', '/foo/a/bar'], ['/foo/bar', '/foo/a/b/bar']],
  ['/foo/?/bar', ['/foo/a/bar'], ['/foo//bar']],
  ['*/**/', ['/', 'a/', 'a/b/'], ['a', '']],
  ['a*b*c', ['abc', 'axbxc', 'abbcc', 'abcbc'], ['ab', 'acb', 'abcd', 'a/b/c']],
];

describe('glob', () => {
  for (const [pattern, matching, other] of TABLE) {
    test(`${pattern} matches as specified`, () => {
      const glob = compileGlob(pattern);
      for (const name of matching) {
        assert.equal(glob.matches(name), true, `${pattern} must match ${JSON.stringify(name)}`);
        assert.equal(name.startsWith(glob.literalPrefix), true, `${name} begins with ${glob.literalPrefix}`);
      }
      for (const name of other)
        assert.equal(glob.matches(name), false, `${pattern} must not match ${JSON.stringify(name)}`);
    });
  }

  test('the error for an invalid pattern names the field and the character position', () => {
    const refused: readonly (readonly [string, number])[] = [
      ['', 1],
      ['/***', 2],
      ['***', 1],
      ['/**foo', 2],
      ['/foo**', 5],
      ['/foo**/bar', 5],
      ['/**[a]', 2],
      ['/[a]**', 5],
      ['/**/x**', 6],
      ['**?', 1],
      ['😀**', 2],
      ['[unclosed', 1],
      ['/foo/[', 6],
      ['/foo/[!', 6],
      ['[]', 1],
      ['/a[]', 3],
      ['[!]', 1],
      ['/[]/x', 2],
      ['/a\0', 3],
    ];
    for (const [pattern, position] of refused) {
      assert.throws(
        () => compileGlob(pattern, 'read.glob'),
        (error) => {
          assert.ok(error instanceof FlotillaError);
          assert.equal(error.code, 'INVALID_ARGUMENT');
          assert.match(error.message, /^read\.glob: /);
          assert.match(error.message, new RegExp(`at character ${position}\\b`), `${pattern}: ${error.message}`);
          return true;
        },
      );
    }
  });

  test('a pattern must be valid Unicode of at most 1,024 bytes', () => {
    assert.equal(compileGlob('a'.repeat(1024)).matches('a'.repeat(1024)), true);
    for (const pattern of ['a'.repeat(1025), 'é'.repeat(513), 'a*'.repeat(5000), '\ud800', 'a\udc00b']) {
      assert.throws(() => compileGlob(pattern), { code: 'INVALID_ARGUMENT' });
    }
    assert.equal(compileGlob('é'.repeat(512)).matches('é'.repeat(512)), true);
  });

  test('only the default glob and its equivalents are marked as match-all', () => {
    for (const pattern of [DEFAULT_GLOB, '**/*', '/**/**/*'])
      assert.equal(compileGlob(pattern).everything, true, pattern);
    for (const pattern of ['**', '/**', '*', '/*/**/*', '**/*/', '**/**', '/**/?', '//**/*', '/**/*a', '/$*/**/*']) {
      assert.equal(compileGlob(pattern).everything, false, pattern);
    }
  });

  test('the literal prefix is the text before the first wildcard', () => {
    const prefixes = {
      '/foo/bar': '/foo/bar',
      '/foo/b*': '/foo/b',
      '/foo/**': '/foo/',
      '**/a': '',
      '/**/*': '',
      '/a[b]': '/a',
      '/a/?': '/a/',
      '/$x/*': '/$x/',
    };
    for (const [pattern, prefix] of Object.entries(prefixes))
      assert.equal(compileGlob(pattern).literalPrefix, prefix, pattern);
  });

  test('pathological patterns match in time proportional to pattern length times name length', () => {
    const name = 'a'.repeat(10_000);
    const patterns = [`${'a*'.repeat(511)}b`, `${'*a'.repeat(511)}b`, `*${'a?'.repeat(200)}b`];
    const path = 'a/'.repeat(5_000);
    const paths = [`${'**/a/'.repeat(200)}b`, `${'**/a*/'.repeat(160)}b`];
    for (const [pattern, subject] of [
      ...patterns.map((each) => [each, name] as const),
      ...paths.map((each) => [each, path] as const),
    ]) {
      const glob = compileGlob(pattern);
      assert.equal(glob.matches(subject), false);
      assert.ok(processorMs(() => glob.matches(subject)) < scaled(1500, 300), pattern.slice(0, 20));
    }
  });

  // Worst cases for each kind of pattern, in which the match fails at the last character. All must meet the specified
  // time limit.
  const letters = (count: number): string => 'a'.repeat(count);
  const rare = (count: number): string =>
    Array.from({ length: count }, (_, at) => String.fromCodePoint(0x100 + at)).join('');
  const hostile: readonly (readonly [pattern: string, name: string])[] = [
    [`*${letters(500)}b`, letters(1024)],
    [`*${letters(1022)}b`, letters(1024)],
    [`${'a*'.repeat(511)}b`, letters(1024)],
    [`${'?*'.repeat(511)}b`, letters(1024)],
    [`*${'a?'.repeat(500)}b`, letters(1024)],
    [`*${'[a-b]'.repeat(200)}c`, letters(1024)],
    [`*${'[!b]'.repeat(250)}/`, rare(512)],
    [`*${[...rare(195)].map((member) => `[!${member}]`).join('')}/`, rare(512)],
    [`*[${rare(500)}]/`, rare(512)],
    [`*${letters(1000)}b`, rare(512)],
    [`${'**/a/'.repeat(204)}b`, 'a/'.repeat(512)],
    [`${'**/*a*/'.repeat(146)}b`, 'a/'.repeat(512)],
    [`${'**/*a*/'.repeat(146)}b`, letters(1024)],
    [`${'**/*/'.repeat(204)}b`, '/'.repeat(1024)],
    [`${'.*/**/'.repeat(170)}b`, './'.repeat(512)],
  ];
  for (const [pattern, name] of hostile) {
    test(`${pattern.slice(0, 12)}… (${pattern.length} chars) is fast on a name of ${name.length} chars`, () => {
      const glob = compileGlob(pattern);
      assert.equal(glob.matches(name), false);
      assert.ok(processorMs(() => glob.matches(name)) < scaled(25, 5));
    });
  }
});

/** Returns the lowest CPU time of three runs, because other tests may be loading the machine. */
function processorMs(work: () => void): number {
  const times = [1, 2, 3].map(() => {
    const before = process.cpuUsage();
    work();
    const { user, system } = process.cpuUsage(before);
    return (user + system) / 1000;
  });
  return Math.min(...times);
}
