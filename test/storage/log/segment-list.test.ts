/** Compares the running totals of a list of segments with sums, and counts the segments that its lookups visit. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { logIndex, seededRandom } from '../../../src/base/index.ts';
import { SegmentList } from '../../../src/storage/log/segment-list.ts';
import type { Segment } from '../../../src/storage/segment/index.ts';

const segmentAfter = (index: number, eventBytes: number): Segment =>
  ({ before: { index }, bytes: eventBytes + 3, eventBytes }) as Segment;

function startOfLast(segments: readonly Segment[], maxBytes: number): unknown {
  let fit = maxBytes;
  for (const segment of segments.toReversed()) {
    if (segment.eventBytes > fit) return { segment, excessBytes: segment.eventBytes - fit };
    fit -= segment.eventBytes;
  }
  return undefined;
}

test('the totals follow every change of the list and of its newest segment', () => {
  const random = seededRandom(1);
  const below = (limit: number): number => Math.floor(random() * limit);
  const list = new SegmentList([segmentAfter(0, 2)]);
  const any = (): Segment => list.all[below(list.all.length)] ?? assert.fail();
  const push = (): void => list.push(segmentAfter(list.newest.before.index + 1, below(4)));
  const changes = [
    ...new Array(12).fill(push),
    () => Object.assign(list.newest, segmentAfter(list.newest.before.index, below(4))),
    () => list.all.length > 1 && list.pop(),
    () => list.cut(any().before.index),
    () => list.replaceAll(segmentAfter(list.newest.before.index + 1, below(4))),
    (segment = any(), next = list.following(segment)) =>
      list.replace(segment, segmentAfter(segment.before.index, below(4)), next && [next]),
  ];
  for (let step = 0; step < 1000; step++) {
    const earlier = any();
    changes[below(changes.length)]();
    const { all, bytes } = list;
    assert.equal(
      bytes,
      all.reduce((sum, each) => sum + each.bytes, 0),
    );
    assert.equal(list.includes(earlier), all.includes(earlier));
    const { index } = earlier.before;
    assert.deepEqual([...list.backFrom(index)], all.filter(({ before }) => before.index <= index).reverse());
    for (let maxBytes = 0; maxBytes <= bytes; maxBytes += 1 + below(3))
      assert.deepEqual(list.startOfLast(maxBytes), startOfLast(all, maxBytes));
  }
});

test('a lookup among 4,096 segments visits about twelve', () => {
  const list = new SegmentList(Array.from({ length: 4096 }, (_, at) => segmentAfter(at, 10)));
  const late = list.containing(logIndex(4000));
  let visits = 0;
  list['segments'] = new Proxy(list['segments'], {
    get(segments, key) {
      if (/^\d+$/.test(String(key))) visits++;
      return segments[key];
    },
  });
  const lookups = {
    bytes: () => list.bytes,
    startOfLast: () => list.startOfLast(40_000),
    following: () => list.following(late),
    includes: () => list.includes(late),
    backFrom: () => list.backFrom(100).next(),
    push: () => list.push(segmentAfter(4096, 0)),
  };
  for (const [name, lookup] of Object.entries(lookups)) {
    visits = 0;
    lookup();
    assert.ok(visits > 0 && visits <= 16, `${name} has visited ${visits} segments`);
  }
});
