/** Retention deletes the last event that a reader has received, while nothing else matches its filter. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { get } from 'node:http';
import { after, type TestContext, test } from 'node:test';
import { createParser, type EventSourceMessage } from 'eventsource-parser';
import { WebSocket } from 'ws';
import { isRemoved } from '../../support/clients/removed-event.ts';
import { Cluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';

const cluster = await Cluster.plan({ isEmbedded: true, nodes: 1 });
after(() => cluster.close());
await cluster.start();
const base = `127.0.0.1:${cluster.node(1).port + 1000}/v1/streams`;

async function quietStream(stream: string) {
  await cluster.client().createStream(stream, { maxEvents: 100 });
  const client = cluster.client({ stream });
  const alarm = async () => (await client.produce({ namespace: '/alarms/1' })).id;
  const first = await alarm();
  /** Returns the id of the last event that retention has deleted. */
  const flood = async () => {
    const ids: string[] = [];
    for (let batch = 0; batch < 50; batch++)
      ids.push((await client.append(Array.from({ length: 20 }, () => ({ namespace: '/other' })))).lastId);
    await until('retention has deleted the alarm', () => isRemoved(client, first));
    return ids.at(-6) ?? '';
  };
  return { first, alarm, flood };
}

test('an EventSource resumes from its last id', async (context) => {
  const { first, alarm, flood } = await quietStream('sse');
  const follow = async (headers = {}) => {
    const request = get(`http://${base}/sse/events?glob=/alarms/*`, {
      headers: { accept: 'text/event-stream', ...headers },
    });
    context.after(() => request.destroy());
    const [response] = await once(request, 'response');
    assert.equal(response.statusCode, 200);
    // Like version 4 of the package `eventsource`, this takes ids only from messages that have data.
    const messages: EventSourceMessage[] = [];
    const parser = createParser({ onEvent: (message) => messages.push(message) });
    response.on('error', () => undefined).on('data', (chunk: Buffer) => parser.feed(String(chunk)));
    const events = () => messages.filter(({ event }) => event === undefined).map(({ data }) => JSON.parse(data).id);
    return { events, lastId: () => messages.at(-1)?.id ?? '' };
  };
  const before = await follow();
  await until('the alarm has arrived', () => before.events().length === 1);
  const deleted = await flood();
  await until('the position has advanced', () => before.lastId() >= deleted);
  assert.deepEqual(before.events(), [first]);
  const position = before.lastId();
  const second = await alarm();
  const resumed = await follow({ 'last-event-id': position });
  await until('the next alarm has arrived', () => resumed.events().length > 0);
  assert.deepEqual(resumed.events(), [second]);
});

async function subscribe(context: TestContext, terms: object) {
  const socket = new WebSocket(`ws://${base}/socket/socket`);
  context.after(() => socket.terminate());
  await once(socket, 'open');
  const messages: { op: string; position?: string; detail?: string; events?: { id: string }[] }[] = [];
  socket.on('message', (message) => messages.push(JSON.parse(String(message))));
  socket.send(JSON.stringify({ op: 'subscribe', id: 's', ...terms }));
  await until('it has caught up or failed', () => messages.some(({ op }) => op === 'caught-up' || op === 'error'));
  return messages;
}

test('a WebSocket resumes from its last checkpoint, and gets none unless it asks', async (context) => {
  const { alarm, flood } = await quietStream('socket');
  const glob = ['/alarms/*'];
  const asking = await subscribe(context, { glob, checkpoints: true });
  assert.equal(asking[0]?.op, 'subscribed', asking[0]?.detail);
  const released = await subscribe(context, { glob });
  const deleted = await flood();
  const startAfter = await until('the position has advanced', () => {
    const { op, position = '' } = asking.at(-1) ?? {};
    return op === 'checkpoint' && position >= deleted && position;
  });
  const second = await alarm();
  const resumed = await subscribe(context, { glob, startAfter });
  const idsOf = (messages: typeof resumed) => messages.flatMap(({ events = [] }) => events.map(({ id }) => id));
  assert.deepEqual(idsOf(resumed), [second]);
  await until('the next alarm has arrived', () => idsOf(released).includes(second));
  assert.ok(released.every(({ op }) => op !== 'checkpoint'));

  const [refusal] = await subscribe(context, { group: 'g', checkpoints: true });
  assert.match(refusal?.detail ?? '', /^checkpoints: a group has its own/);
});
