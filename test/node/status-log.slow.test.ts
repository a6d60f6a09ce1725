import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, FlotillaError, LIMITS, unrestricted } from '../../src/base/index.ts';
import type { Cluster } from '../../src/cluster/index.ts';
import { StatusLog } from '../../src/node/status-log.ts';
import type { Service, StatusEvent } from '../../src/service/index.ts';
import { until } from '../support/until.ts';

const quiet = { debug: () => undefined, info: () => undefined, warn: () => undefined, error: () => undefined };

/** Returns a status log whose first writes fail with `errors`, in order. Later writes succeed. */
function statusLog(errors: FlotillaError[]) {
  const written: (readonly StatusEvent[])[] = [];
  const made: unknown[] = [];
  const log = new StatusLog({ stream: 'status', actor: actorId(1), logger: quiet });
  const write = async (_: unknown, { events }: { readonly events: readonly StatusEvent[] }): Promise<void> => {
    const error = errors.shift();
    if (error !== undefined) throw error;
    written.push(events);
  };
  const create = async (_: unknown, request: unknown): Promise<void> => void made.push(request);
  const start = (): void =>
    log.start({ status: { write }, streams: { create } } as unknown as Service, {
      replication: { cluster: { state: { members: [] }, onChange: () => undefined } as unknown as Cluster },
      onElected: () => undefined,
      onErased: () => undefined,
    });
  return { log, written, made, start };
}

const callerAt = (address: string) => ({ ...unrestricted('ann'), address });

test('merges similar events and counts the events dropped over the limit', async (context) => {
  const { log, written, start } = statusLog([]);
  context.after(() => log.stop());
  for (let port = 1; port <= 2000; port++) log.connected(callerAt(`10.0.0.7:${port}`));
  for (let host = 0; host < LIMITS.statusEvents + 4; host++) log.connected(callerAt(`host${host}:1`));
  start();
  await until('the entry is written', () => written.length === 1);
  const [events = []] = written;
  assert.equal(events.length, LIMITS.statusEvents + 1);
  const { time: _, ...first } = events[0]?.data ?? {};
  assert.deepEqual(first, { node: 1, principal: 'ann', address: '10.0.0.7:1', times: 2000 });
  assert.deepEqual(events.at(-1), { topic: 'left-out', type: 'left-out', data: { node: 1, count: 5 } });
});

test('retries failed writes in order, and creates the stream if it is missing', async (context) => {
  const { log, written, made, start } = statusLog([
    new FlotillaError('NOT_FOUND', 'no such stream'),
    new FlotillaError('NO_LEADER', 'try again'),
  ]);
  context.after(() => log.stop());
  start();
  log.record('a', 'first', {});
  log.record('a', 'second', {});
  await until('the entry is written', () => written.length === 1);
  assert.deepEqual(
    written[0]?.map(({ type }) => type),
    ['first', 'second'],
  );
  assert.deepEqual(made, [{ stream: 'status', settings: { maxBytes: LIMITS.statusLogBytes, keepUnfinished: false } }]);
});

test('counts every merged event of a rejected write as dropped', async (context) => {
  const { log, written, start } = statusLog([new FlotillaError('INVALID_ARGUMENT', 'rejected')]);
  context.after(() => log.stop());
  for (const type of ['same', 'same', 'same', 'other']) log.record('a', type, {});
  start();
  await until('it is written', () => written.length === 1);
  assert.deepEqual(written[0], [{ topic: 'left-out', type: 'left-out', data: { node: 1, count: 4 } }]);
});

test('does not retry a write whose outcome is unknown', async (context) => {
  const { log, written, start } = statusLog([new FlotillaError('OUTCOME_UNKNOWN', 'perhaps')]);
  context.after(() => log.stop());
  start();
  log.record('a', 'first', {});
  log.record('a', 'second', {});
  await until('the entry is written', () => written.length === 1);
  assert.deepEqual(
    written[0]?.map(({ type }) => type),
    ['second'],
  );
});
