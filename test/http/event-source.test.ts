import assert from 'node:assert/strict';
import { afterEach, test } from 'node:test';
import { type ErrorCode, FlotillaError } from '../../src/base/index.ts';
import type { EventUseCases } from '../../src/service/index.ts';
import { HttpApis } from '../support/clients/http-api.ts';

const apis = new HttpApis();
afterEach(() => apis.close());

const AT_START = 'event: checkpoint\ndata: {"position":"0"}\nid: 0\n\n';

async function answerAt(code: ErrorCode, headers: Record<string, string>): Promise<string> {
  const address = await apis.serve({ events: { readInto: () => Promise.reject(new FlotillaError(code, 'why')) } });
  const url = `http://${address}/v1/streams/s/events`;
  const response = await fetch(url, { headers: { accept: 'text/event-stream', ...headers } });
  return `${response.status} ${await response.text()}`;
}

test('an EventSource gets a retry hint on a transient error, and an error status on a permanent one', async () => {
  assert.match(await answerAt('NO_LEADER', { 'last-event-id': '1.1' }), /^200 retry: 1000\n: .*"NO_LEADER".*\n\n$/);
  assert.match(await answerAt('NOT_READY', { 'cache-control': 'no-cache' }), /^200 retry/);
  assert.match(await answerAt('NOT_FOUND', { 'last-event-id': '1.1' }), /^404 /);
  assert.match(await answerAt('NO_LEADER', {}), /^503 /);
});

test('an EventSource opened with fromNow on an empty stream resumes from the start of the stream', async () => {
  const asked: unknown[] = [];
  const readInto: EventUseCases['readInto'] = async (_, { fromNow, startAfter }, sink) => {
    asked.push([fromNow, startAfter]);
    await sink.send({ kind: 'started', incarnation: 'i', endId: undefined, confirmed: true });
  };
  const url = `http://${await apis.serve({ events: { readInto } })}/v1/streams/s/events?fromNow=true`;
  const headers = { accept: 'text/event-stream' };
  assert.equal(await (await fetch(url, { headers })).text(), AT_START);
  await (await fetch(url, { headers: { ...headers, 'last-event-id': '0' } })).text();
  assert.deepEqual(asked.at(-1), [false, '']);
});

test('with onGap=continue, a reader behind retention is notified and restarts at the first event', async () => {
  const asked: unknown[] = [];
  const readInto: EventUseCases['readInto'] = async (_, { fromNow, incarnation }, sink) => {
    await sink.send({ kind: 'started', incarnation: 'i', endId: undefined, confirmed: true });
    if (asked.push(`${fromNow} ${incarnation}`) === 1) throw new FlotillaError('POSITION_REMOVED', 'it is now empty');
  };
  const url = `http://${await apis.serve({ events: { readInto } })}/v1/streams/s/events?fromNow=true&onGap=continue`;
  const response = await fetch(url, { headers: { accept: 'text/event-stream' } });
  assert.equal(response.headers.get('x-accel-buffering'), 'no');
  assert.equal(
    await response.text(),
    `${AT_START}event: gap\ndata: {"code":"POSITION_REMOVED","firstId":null}\n\n:\n\n`,
  );
  assert.deepEqual(asked, ['true ', 'false i']);
});
