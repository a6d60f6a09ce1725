import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { type TestContext, test } from 'node:test';
import { FlotillaError } from '../../src/base/index.js';
import { type ClientOptions, FlotillaClient, type Retry } from '../../src/client/index.js';
import { failureToProto } from '../../src/wire/index.js';
import { startFixture } from '../rpc/rpc-fixture.js';
import { captureCodedWarnings } from '../support/warnings.js';

const EVENT = { namespace: '/a' };
const ENTRY = {
  firstId: '1.1',
  lastId: '',
  deadLetters: [],
  term: 1,
  logIndex: 2,
  replicas: 0,
  isDuplicate: false,
  timestampMs: 0,
  incarnation: '7'.repeat(32),
};

/** Connects to a server that reports an unknown outcome for the first batch and acknowledges the rest. */
async function connect(context: TestContext, options: ClientOptions) {
  const batchSizes: number[] = [];
  const versions = new Set<string | undefined>();
  const { address } = await startFixture(context, {
    produce: async (stream, call) => {
      call.sendHeaders();
      versions.add(call.metadata('flotilla-client-version'));
      await stream.receive(({ requestId, packed }) => {
        const count = packed?.count ?? 0;
        if (batchSizes.push(count) > 1)
          return stream.send({ requestId, outcome: { $case: 'receipt', value: { ...ENTRY, count } } });
        const value = failureToProto(new FlotillaError('OUTCOME_UNKNOWN', 'the leader changed'));
        return stream.send({ requestId, outcome: { $case: 'failure', value } });
      });
    },
  });
  const client = new FlotillaClient({ hosts: address, ...options });
  context.after(() => client.close());
  return { client, batchSizes, versions };
}

test('the client sends its package version', async (context) => {
  const { client, versions } = await connect(context, {});
  await client.produce(EVENT);
  const { version } = JSON.parse(readFileSync(new URL('../../package.json', import.meta.url), 'utf8'));
  assert.deepEqual([...versions], [version]);
});

test('a resend is reported to onRetry and on the receipt', async (context) => {
  const retries: Retry[] = [];
  const { client } = await connect(context, { onRetry: (retry) => retries.push(retry) });
  assert.equal((await client.append([EVENT, EVENT])).retriedAfterUnknown, true);
  assert.equal((await client.produce(EVENT)).retriedAfterUnknown, false);
  assert.deepEqual(
    retries.map(({ events, cause }) => [events, cause.code]),
    [[2, 'OUTCOME_UNKNOWN']],
  );
});

test('an append succeeds if its onRetry rejects', async (context) => {
  const warnings = captureCodedWarnings(context);
  const { client } = await connect(context, { onRetry: () => Promise.reject(new Error('down')) });
  assert.equal((await client.append([EVENT, EVENT])).count, 2);
  assert.deepEqual(warnings, ['FLOTILLA_CALLBACK_FAILED: onRetry failed: down']);
});

test('with onUnknown "fail" the call rejects and its events are not resent', async (context) => {
  const { client, batchSizes } = await connect(context, { onUnknown: 'fail' });
  await assert.rejects(client.append([EVENT, EVENT]), { code: 'OUTCOME_UNKNOWN' });
  await client.produce(EVENT);
  assert.deepEqual(batchSizes, [2, 1]);
});

test('an event above maxEventBytes is rejected before it is sent', async (context) => {
  const { client, batchSizes } = await connect(context, { maxEventBytes: 10 });
  const tooLarge = client.append([EVENT, { ...EVENT, data: 'x'.repeat(11) }]);
  await assert.rejects(tooLarge, { code: 'MESSAGE_TOO_LARGE', message: /^events\[1\]\.data: 11 bytes/ });
  assert.deepEqual(batchSizes, []);
  assert.equal((await client.produce({ ...EVENT, data: 'x'.repeat(10) })).count, 1);
});

test('an invalid deprecated option is named in the error', () => {
  for (const [name, value] of Object.entries({ onUnknown: 'ignore', onRetry: 1, maxEventBytes: 0 }))
    assert.throws(() => new FlotillaClient({ [name]: value }), { message: new RegExp(`^${name}: `) });
});
