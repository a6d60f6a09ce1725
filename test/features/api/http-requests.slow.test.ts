/** Tests that an HTTP request is applied in full or rejected, and that its links and positions stay usable. */
import assert from 'node:assert/strict';
import { on, once } from 'node:events';
import { type OutgoingHttpHeaders, request } from 'node:http';
import { text } from 'node:stream/consumers';
import { after, test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { WebSocket } from 'ws';
import { firstBatchId } from '../../support/ids.ts';
import { Cluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';

const cluster = await Cluster.plan({ isEmbedded: true, nodes: 1, args: ['--cors-origin', 'https://shop.example'] });
after(() => cluster.close());
await cluster.start();

const port = cluster.node(1).port + 1000;
const EVENTS = '/v1/streams/default/events';

/** Returns the status and the body. */
async function send(path: string, own: NodeJS.Dict<string | string[]> = {}, body?: string | Buffer): Promise<string> {
  const headers: OutgoingHttpHeaders = { 'content-type': 'application/json', ...own };
  const sent = request({ host: '127.0.0.1', port, path, headers, method: body === undefined ? 'GET' : 'POST' });
  const [response] = await once(sent.end(body), 'response');
  return `${response.statusCode} ${await text(response)}`;
}

test('the append-condition header is enforced after hundreds of other headers', async () => {
  const others = Object.fromEntries(Array.from({ length: 300 }, (_, at) => [`x-${at}`, '1']));
  const headers = { ...others, 'append-condition': '{"globs":["/once"]}' };
  assert.match(await send(EVENTS, headers, '{"namespace":"/once"}'), /^201/);
  assert.match(await send(EVENTS, headers, '{"namespace":"/once"}'), /^412/);
});

test('rejects a header that would be dropped or altered, and names it', async () => {
  for (const [name, value, detail] of [
    ['append-condition', '', /is empty/],
    ['append-condition', '{"globs":["/a"],"globs":["/b"]}', /duplicate key/],
    ['x-append-condition', '{"globs":["/a"]}', /did you mean append-condition/],
    ['idempotency_key', 'a', /did you mean idempotency-key/],
    ['idempotency-key', ['a', 'b'], /appears 2 times/],
    ['content-type', ['application/json', 'text/plain'], /appears 2 times/],
    ['if-none-match', '*', /if-none-match: is not supported/],
    ['content-range', 'bytes 0-23/99', /send the whole body/],
    ['transfer-encoding', 'gzip, chunked', /use content-encoding/],
    ['ce-type', 'placed', /ce-specversion: is required/],
  ] as const) {
    const answer = await send(EVENTS, { [name]: [value].flat() }, '{"namespace":"/refused"}');
    assert.match(answer, /^400/);
    assert.match(answer, detail);
  }
  assert.match(await send(`${EVENTS}?glob=/refused`), /^200 \{"events":\[\]/);
});

test('a corrupt compressed upload appends nothing, even with atomic=false', async () => {
  const whole = gzipSync(`{"namespace":"/corrupt","data":"${'x'.repeat(1000)}"}\n`.repeat(200));
  const headers = { 'content-type': 'application/x-ndjson', 'content-encoding': 'gzip' };
  for (const body of [whole.subarray(0, -4), Buffer.concat([whole, Buffer.of(0), whole])])
    for (const query of ['', '?atomic=false'])
      assert.match(await send(EVENTS + query, headers, body), /^400 .*does not match its content-encoding/);
  assert.match(await send(`${EVENTS}?glob=/corrupt`), /^200 \{"events":\[\]/);
  assert.match(await send(EVENTS, headers, Buffer.concat([whole, whole])), /^201 .*"count":400/);
});

test('URLs are decoded as UTF-8 or rejected', async () => {
  await send(EVENTS, {}, '{"namespace":"/josé"}');
  assert.match(await send('//v1/streams/%64efault/events?glob=/jos%C3%A9'), /^200 .*"\/josé"/);
  assert.match(await send(`${EVENTS}?exclude=/jos%E9`), /^400 .*not percent-encoded UTF-8/);
  const [error] = await once(new WebSocket(`ws://127.0.0.1:${port}/v1/streams/default/socket?glob=/a`), 'error');
  assert.match(error.message, /400/);
});

test("links include the proxy's prefix, and the proxy's host must be an allowed origin", async () => {
  await send('/v1/streams', {}, '{"name":"paged"}');
  await send('/v1/streams/paged/events', {}, '[{"namespace":"/a"},{"namespace":"/b"}]');
  for (const path of ['/v1/streams', '/v1/streams/paged/events', '/v1/streams/paged/namespaces']) {
    const answer = await send(`${path}?limit=1`, { 'x-forwarded-prefix': '/store/', host: 'shop.example' });
    assert.ok(answer.includes(`"next":"/store${path}?limit=1&`), answer);
  }
  assert.match(await send(EVENTS, { host: 'other.example' }), /^403 .*--cors-origin/);
});

test('onGap=continue reports deleted events and continues with the first retained one', async () => {
  const path = '/v1/streams/short/events';
  await send('/v1/streams', {}, '{"name":"short","maxEvents":5}');
  await send(path, {}, JSON.stringify(Array.from({ length: 20 }, () => ({ namespace: '/a' }))));
  const headers = { accept: 'text/event-stream', 'last-event-id': firstBatchId(2) };
  await until('retention has passed the position', async () => /^416/.test(await send(`${path}?limit=1`, headers)));
  const gap = { code: 'POSITION_REMOVED', firstId: firstBatchId(16) };
  const answer = await send(`${path}?onGap=continue&limit=5`, headers);
  assert.ok(answer.startsWith(`200 event: gap\ndata: ${JSON.stringify(gap)}\n\n`), answer);
  assert.deepEqual(answer.match(/(?<=^id: )\d+$/gm), [16, 17, 18, 19, 20].map(firstBatchId));
  assert.doesNotMatch(
    await send(`${path}?onGap=continue&limit=1`, { ...headers, 'last-event-id': firstBatchId(15) }),
    /gap/,
  );
  assert.match(await send(`${path}?onGap=continue`), /^400 .*text\/event-stream/);

  const socket = new WebSocket(`ws://127.0.0.1:${port}/v1/streams/short/socket`);
  await once(socket, 'open');
  socket.send(JSON.stringify({ op: 'subscribe', id: 's', startAfter: firstBatchId(2), onGap: 'continue' }));
  const messages = [];
  for await (const [message] of on(socket, 'message')) if (messages.push(JSON.parse(message)) === 3) break;
  socket.terminate();
  assert.deepEqual(messages[0], { op: 'gap', id: 's', ...gap });
  assert.equal(messages[2].events[0].id, gap.firstId);
});

test('a retention preview changes nothing, and an update refuses to be a dry run', async () => {
  const path = '/v1/streams/previewed';
  await send('/v1/streams', {}, '{"name":"previewed"}');
  const append = async () => (await send(`${path}/events`, {}, '{"namespace":"/a"}')).match(/\d{25}/)?.[0];
  const [first, second] = [await append(), await append(), await append()];
  assert.match(
    await send(`${path}/retention/preview`, {}, '{"maxEvents":1}'),
    new RegExp(`^200 {"deletedEvents":2,"firstDeletedId":"${first}","lastDeletedId":"${second}",.*"retainedEvents":1,`),
  );
  for (const [query, body] of [
    ['?dryRun=true', '{"maxEvents":1}'],
    ['', '{"maxEvents":1,"dryRun":true}'],
  ] as const) {
    const headers = { 'content-type': 'application/json' };
    const response = await fetch(`http://127.0.0.1:${port}${path}${query}`, { method: 'PATCH', headers, body });
    assert.match(`${response.status} ${await response.text()}`, /^400 .*dryRun/);
  }
  assert.match(await send(path), /"maxEvents":null/);
});
