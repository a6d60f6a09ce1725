import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type NamespaceChild, namespaceChildren } from '../../src/service/streams/namespace-tree.ts';
import { fc } from '../support/fast-check.ts';

const compare = (one: string, other: string): number => Buffer.compare(Buffer.from(one), Buffer.from(other));

/** Collects all pages of one level of the tree. Every namespace has two events. */
async function level(
  names: readonly string[],
  prefix: string,
  limit: number,
  scanLimit?: number,
): Promise<NamespaceChild[]> {
  async function* list({ after, limit }: { after: string; limit: number }) {
    yield names
      .toSorted(compare)
      .filter((name) => compare(name, after) > 0)
      .slice(0, limit)
      .map((namespace) => ({ namespace, count: 2 }));
  }
  const all: NamespaceChild[] = [];
  for (;;) {
    const { children, hasMore } = await namespaceChildren(
      list,
      { prefix, limit, after: all.at(-1)?.path ?? '' },
      scanLimit,
    );
    all.push(...children);
    if (!hasMore) return all;
  }
}

test('walking the namespace tree finds each namespace once, with correct totals', async () => {
  const name = fc.string({ unit: fc.constantFrom('/', '/', 'a', '.', '-', '\u{10ffff}'), minLength: 1, maxLength: 5 });
  await fc.assert(
    fc.asyncProperty(fc.uniqueArray(name, { maxLength: 20 }), fc.integer({ min: 1, max: 4 }), async (names, limit) => {
      const walk = async (prefix: string): Promise<string[]> => {
        const found: string[] = [];
        for (const { path, branch, events, namespaces } of await level(names, prefix, limit)) {
          const below = branch ? await walk(path) : [path];
          assert.deepEqual([namespaces, events], [below.length, 2 * below.length]);
          found.push(...below);
        }
        return found;
      };
      assert.deepEqual(await walk(''), names.toSorted(compare));
    }),
  );
});

test('a branch above the scan limit is marked, and its siblings are still listed', async () => {
  const children = await level(['/a/1', '/a/2', '/a/3', '/a/4', '/b/1'], '', 10, 2);
  assert.deepEqual(
    children.map(({ path, namespaces, truncated }) => [path, namespaces, truncated]),
    [
      ['/a/', 3, true],
      ['/b/', 1, false],
    ],
  );
});

test('large branches share the first page, and only their first names are listed', async () => {
  const names = ['a', 'b', 'c'].flatMap((top) => Array.from({ length: 1000 }, (_, at) => `/${top}/${1000 + at}`));
  let listed = 0;
  async function* list({ after, limit }: { after: string; limit: number }) {
    const page = [...names, '/d/1', '/d/2'].filter((name) => compare(name, after) > 0).slice(0, limit);
    listed += page.length;
    yield page.map((namespace) => ({ namespace, count: 1 }));
  }
  const { children, hasMore } = await namespaceChildren(list, { prefix: '', after: '', limit: 4 }, 20);
  const rows = children.map(({ path, events, truncated }) => `${path} ${events}${truncated ? '+' : ''}`);
  assert.deepEqual([rows, hasMore], [['/a/ 21+', '/b/ 21+', '/c/ 21+', '/d/ 2'], false]);
  assert.ok(listed <= 3 * 2 * 20, `${listed} names`);
});

test('a prefix must end with a slash', () => assert.rejects(level([], '/a', 1), { code: 'INVALID_ARGUMENT' }));
