/**
 * The runs of tasks that a release has stored must continue to their recorded ends. Their states depend on which
 * timers are due, so each test sets the node's clock.
 */
import assert from 'node:assert/strict';
import { dirname } from 'node:path';
import { test } from 'node:test';
import { assertNoOtherKeys } from './assertions.ts';
import { expectedOf } from './expected.ts';
import { ARCHIVES, Unpacked } from './fixtures.ts';
import { setClock, start, stopClock } from './start.ts';
import { RecordedRuns } from './tasks.ts';

const DAY_MS = 24 * 3_600_000;

/** A long wait is divided into timers of up to 30 days. They are still pending after the first outage. */
const OUTAGES_DAYS = [1, 60];

/**
 * The one recorded end that differs. When 0.9.0 retried `book/failed-child`, it started a new child and left the failed
 * one as it was. Recorded work is now repeated only by a restart, so that child itself continues: under its id, after
 * its recorded sleep, and with the idempotency key of its failed step.
 */
function withReopenedChild(section) {
  const parent = section.runs['book/failed-child'];
  if (parent === undefined) return section;
  const { ids } = parent.info.steps.find(({ name }) => name === 'pages').children;
  const name = `page/${ids[1]}`;
  const { info, result } = section.runs[name];
  assert.deepEqual([parent.calls, result], [[['retry', [], null]], { state: 'failed' }]);
  const steps = [{ name: 'cover' }, { name: 'pages', children: { ids, succeeded: 2 } }];
  const runs = {
    'book/failed-child': { ...parent, result: { ...parent.result, steps } },
    [name]: { info: { ...info, endedAt: undefined }, result: { state: 'succeeded', output: 'refused: continued' } },
  };
  return { ...section, runs: { ...section.runs, ...runs } };
}

for (const name of ARCHIVES) {
  const expected = expectedOf(name);
  if (expected.tasks === undefined) continue;
  const { tasksOf } = await import(`../fixtures/${dirname(name)}/tasks.mjs`);
  const sections = Object.entries(expected.tasks);
  const dueMs = Math.max(...sections.map(([, { dueAt }]) => Date.parse(dueAt)));
  const streamsOf = (fixture, amend = (section) => section) =>
    sections.map(([stream, section]) => new RecordedRuns(fixture.client({ stream }), stream, amend(section), tasksOf));
  const afterCalls = expected.release === '9e7ec38' ? withReopenedChild : undefined;

  test(`the fixture ${name} has its runs as they were recorded, before any timer is due`, async (context) => {
    const timers = sections.flatMap(([, { runs }]) => Object.values(runs).flatMap(({ timerAt }) => timerAt ?? []));
    const nowMs = Math.min(...timers.map(Date.parse)) - 10_000;
    stopClock(context, nowMs);
    const fixture = new Unpacked(context, name);
    await start(fixture, expected);
    for (const runs of streamsOf(fixture)) {
      await runs.assertStored(nowMs);
      await runs.assertListed(nowMs);
    }
  });

  test(`the fixture ${name} lists each of its runs once after their short timers have fired`, async (context) => {
    const nowMs = dueMs + DAY_MS;
    setClock(context, nowMs);
    const fixture = new Unpacked(context, name);
    await start(fixture, expected);
    for (const runs of streamsOf(fixture)) await runs.assertListed(nowMs);
  });

  for (const days of OUTAGES_DAYS)
    test(`the runs of the fixture ${name} continue to their results on day ${days} of an outage`, async (context) => {
      const nowMs = dueMs + days * DAY_MS;
      setClock(context, nowMs);
      const fixture = new Unpacked(context, name);
      await start(fixture, expected);
      for (const runs of streamsOf(fixture)) await runs.assertStored(nowMs);
      await Promise.all(streamsOf(fixture, afterCalls).map((runs) => runs.assertContinued()));
      await fixture.stop();
      await fixture.start();
      for (const runs of streamsOf(fixture, afterCalls)) await runs.assertResults();
    });

  test(`the runs of the fixture ${name} end once their longest waits are over`, async (context) => {
    const { node, time, ...others } = expected.clock;
    assertNoOtherKeys(others);
    setClock(context, Date.parse(time));
    const fixture = new Unpacked(context, name);
    await start(fixture, { ...expected, nodes: [node] });
    await Promise.all(streamsOf(fixture).map((runs) => runs.assertContinuedLater()));
  });
}
