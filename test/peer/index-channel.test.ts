import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS } from '../../src/base/index.ts';
import type { IndexRequest } from '../../src/stream/index.ts';
import { GROUP, linked, makeMembers, startNode, type TestNodeOptions } from './peer-fixture.ts';

const NEVER = new AbortController().signal;
const piece = (position: number): IndexRequest => ({ group: GROUP, name: '1-0.part', position, bytes: 8 });

async function peers(context: Parameters<typeof startNode>[0], onFetchIndex: TestNodeOptions['onFetchIndex'] & {}) {
  const [one, two] = await makeMembers(2);
  assert.ok(one !== undefined && two !== undefined);
  const asking = await startNode(context, { members: [one, two], self: one });
  const serving = await startNode(context, { members: [one, two], self: two, onFetchIndex });
  await linked(asking, two);
  const fetch = (position: number, signal = NEVER) => asking.links.fetchIndex(two.actor, piece(position), signal);
  return { fetch, serving, two };
}

test('concurrent requests for pieces get their own responses', async (context) => {
  const { fetch } = await peers(context, async ({ position }) => ({
    runs: [],
    content: Buffer.alloc(LIMITS.indexPieceBytes, position),
  }));
  const positions = [1, 2, 3, 4, 5, 6, 7, 8];
  const responses = await Promise.all(positions.map((position) => fetch(position)));
  assert.deepEqual(
    responses.map(({ content }) => content.at(-1)),
    positions,
  );
});

test('aborting a request that hangs fails the pending ones, and the next one gets a new stream', async (context) => {
  const reached = Promise.withResolvers<void>();
  const { fetch } = await peers(context, async ({ position }) => {
    if (position === 1) await new Promise(() => reached.resolve());
    return { runs: [], content: Buffer.of(position) };
  });
  const late = new AbortController();
  const pending = [fetch(1, late.signal), fetch(2)].map((each) => assert.rejects(each, { code: 'UNREACHABLE' }));
  await reached.promise;
  late.abort();
  await Promise.all(pending);
  assert.deepEqual([...(await fetch(3)).content], [3]);
});

test('a node that is no longer a member gets no further piece', async (context) => {
  let answers = 0;
  const { fetch, serving, two } = await peers(context, async () => ({ runs: [], content: Buffer.of(++answers) }));
  await fetch(1);
  serving.links.setMembers([two]);
  for (const position of [2, 3]) await assert.rejects(fetch(position));
  assert.equal(answers, 1);
});
