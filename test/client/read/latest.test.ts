import assert from 'node:assert/strict';
import { test } from 'node:test';
import { contextOf } from '../../../src/client/client-options.ts';
import { EventRead } from '../../../src/client/read/event-read.ts';

test('a `latest` tail starts over if interrupted before catching up, and otherwise resumes', () => {
  const read = new EventRead(contextOf({}), { latest: true, tail: true });
  const start = (endId: string): unknown =>
    read.take(
      {
        content: {
          $case: 'started',
          value: {
            incarnation: 'i',
            endId,
            confirmed: true,
            firstCounter: 1,
            snapshot: undefined,
            targets: undefined,
            maySaveSnapshot: false,
            snapshotGeneration: 0,
            erasureGeneration: 0,
          },
        },
      },
      'a:1',
    );
  const catchUp = (): unknown => read.take({ content: { $case: 'caughtUp', value: {} } }, 'a:1');
  const next = (): unknown[] => [read.request().latest, read.request().startAfter];
  start('5.1');
  assert.deepEqual(next(), [true, '']);
  start('8.1');
  catchUp();
  assert.deepEqual(next(), [false, '8.1']);
  start('12.1');
  assert.deepEqual(next(), [false, '8.1']);
});
