import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { AppendOptions } from '../../../src/client/index.ts';
import { outputOf } from '../../support/docs.ts';
import { textsOf, withTestCluster } from '../../support/in-memory.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';

const numbered = (count: number): string[] => Array.from({ length: count }, (_, at) => `t${at}`);
const invalid = (message: RegExp) => ({ code: 'INVALID_ARGUMENT', message });

test(
  'a condition with a query fails on the newest matching event, and on no other',
  withTestCluster({}, async ({ client }) => {
    const ids = (
      await client.append([
        { namespace: '/courses/1', type: 'defined', tags: ['course:1'] },
        { namespace: '/enrolments/1', type: 'enrolled', tags: ['course:1', 'student:1'] },
        { namespace: '/enrolments/2', type: 'enrolled', tags: ['course:2', 'student:2'] },
      ])
    ).ids();
    const cases: readonly (readonly [AppendOptions, conflict?: number])[] = [
      [{ expectNone: { tags: ['course:1'] } }, 1],
      [{ expectNone: { tags: ['course:1'], types: ['defined'] } }, 0],
      [{ expectNone: { glob: '/courses/*', types: ['defined'] } }, 0],
      [{ expectNone: [{ types: ['enrolled'] }] }, 2],
      [{ expectNone: ['/courses/1', { tags: ['student:2'] }], after: ids[0] }, 2],
      [{ expectNone: [{ tags: ['course:1', 'student:2'] }] }],
      [{ expectNone: [{ glob: '/courses/*', tags: ['student:1'] }, { tags: ['Course:1'] }] }],
      [{ expectNone: { glob: '/courses/*', types: ['enrolled'] } }],
      [{ expectNone: [{ tags: ['course:1'] }, { tags: ['student:1'] }], after: ids[1] }],
    ];
    for (const [options, conflict] of cases) {
      const appended = client.append([{ namespace: '/attempts' }], options);
      if (conflict === undefined) await appended;
      else await assert.rejects(appended, { code: 'CONDITION_FAILED', message: new RegExp(`event ${ids[conflict]} `) });
    }
    assert.equal((await textsOf(client.read({ glob: '/attempts' }))).length, 4);
  }),
);

test(
  'invalid tags and items are refused with their position, and nothing is appended',
  withTestCluster({}, async ({ client }) => {
    const valid = { namespace: '/a' };
    for (const [tags, message] of [
      [numbered(129), /tags: 129 tags exceed the limit of (128|32)/],
      [['a', ''], /tags\[1\]: a tag must not be empty/],
      [['é'.repeat(129)], /tags\[0\]: .* is longer than 256 bytes/],
      [['a\nb'], /tags\[0\]: .* contains a control character/],
      [['\u0085'], /tags\[0\]: .* contains a control character/],
      [['\ud800'], /tags\[0\]: .* lone surrogate/],
      [[7], /tags\[0\]: must be a string/],
      [{ course: 1 }, /tags: must be an array of strings/],
    ] as [never, RegExp][]) {
      await assert.rejects(client.append([valid, { ...valid, tags }]), invalid(message));
      await assert.rejects(client.append([valid], { expectNone: [{ tags }] }), invalid(message));
      await assert.rejects(textsOf(client.read({ tags })), invalid(message));
    }
    for (const [anyOf, message, appendMessage = message] of [
      [[], /must not be empty/, /at least one/],
      [[{ tags: ['a'] }, {}], /\[1\]: an item needs a glob, types or tags/],
      [[{ tags: undefined }], /\[0\]\.tags: has no value/],
      [[{ tags: [], types: ['a'] }], /\[0\]\.tags: must not be empty/],
      [[{ tags: ['a'], types: [] }], /\[0\]\.types: must not be empty/],
      [[{ tags: ['a'], glob: [] }], /\[0\]\.glob: must not be empty/],
      [[{ types: [''] }], /\[0\]\.types\[0\]: a type must not be empty/],
      [[{ types: numbered(33) }], /\[0\]\.types: 33 types exceed the limit of 32/],
      [[{ tag: 'a' }], /\[0\]: the key "tag" is unknown/],
      [[{ glob: '/a[' }], /\[0\]\.globs\[0\]: .*character class/, /^expectNone\[0\]\.glob: .*character class/],
      [[null], /\[0\]: must be an object/],
      [numbered(1025).map((tag) => ({ tags: [tag] })), /1025 items exceed the limit of 64/, /limit of 1024/],
    ] as [never, RegExp, RegExp?][]) {
      await assert.rejects(client.append([valid], { expectNone: anyOf }), invalid(appendMessage));
      await assert.rejects(textsOf(client.read({ anyOf })), invalid(message));
      await assert.rejects(async () => client.group('a', { anyOf }).create(), invalid(message));
    }
    await assert.rejects(client.append([{ ...valid, tags: 'a' as never }]), invalid(/must be an array of strings/));
    await assert.rejects(textsOf(client.read({ tags: [] })), invalid(/tags: must not be empty/));
    assert.deepEqual([await textsOf(client.read()), await client.groups()], [[], []]);
  }),
);

test(
  'an event can have 32 tags of 256 bytes, and a query 64 items',
  withTestCluster({}, async ({ client }) => {
    const tagsOf = (item: number): string[] => numbered(32).map((tag) => `${item}:${tag}`.padEnd(256, '.'));
    const anyOf = Array.from({ length: 64 }, (_, item) => ({ tags: tagsOf(item).slice(item === 63 ? 0 : 30) }));
    const append = () => client.append([{ namespace: '/a', data: 'full', tags: tagsOf(63) }], { expectNone: anyOf });
    await append();
    await assert.rejects(append(), { code: 'CONDITION_FAILED' });
    assert.deepEqual(await textsOf(client.read({ anyOf })), ['full']);
  }),
);

test(
  'an append that reuses an idempotency key must have the same set of tags',
  withTestCluster({}, async ({ client }) => {
    const append = (...tags: string[]) => client.append([{ namespace: '/a', tags }], { idempotencyKey: 'a' });
    const { id } = await append('a', 'b');
    assert.equal((await append('b', 'a', 'b')).id, id);
    for (const tags of [[], ['a'], ['ab']]) await assert.rejects(append(...tags), { code: 'SEQUENCE_REUSED' });
  }),
);

test(
  'the enrolment example in docs/guides/tags.md enforces its course and student limits',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const output = await outputOf('guides/tags.md', 'enrol(', cluster.node(1));
    assert.equal(output, 'course is full, enrolled, enrolled\nenrolled, enrolled, too many courses\n');
    assert.equal((await textsOf(cluster.client().read({ types: ['enrolled'] }))).length, 4);
  }),
);
