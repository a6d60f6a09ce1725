import assert from 'node:assert/strict';
import { test } from 'node:test';
import { inspect } from 'node:util';
import { contextOf } from '../../../src/client/client-options.ts';
import { type ClientOptions, FlotillaClient, type FlotillaError } from '../../../src/client/index.ts';
import { formatConnectionString, parseConnectionString, streamForKey } from '../../../src/operations/index.ts';

/** It has no recognizable form, so masking cannot hide it. */
const SECRET = 'hunter2';
const [A, B] = ['a'.repeat(64), 'b'.repeat(64)];
const shown = (value: unknown): string => inspect(value, { depth: null, showHidden: true });

test('a connection string has hosts, a stream, a secret and parameters', () => {
  const text = `flotillas://a%2Fb@one:3001,[::1]:3000/orders?ca=${A},${B}&discover=false`;
  const hosts = ['one:3001', '[::1]:3000'];
  const parts = { isSecure: true, secret: 'a/b', hosts, stream: 'orders', fingerprints: [A, B], discover: false };
  assert.deepEqual(parseConnectionString(text), parts);
  assert.equal(formatConnectionString(parts), text);
  assert.equal(
    formatConnectionString(parseConnectionString(' Flotilla://one/?discover=TRUE\n')),
    'flotilla://one:3000',
  );
});

test('a malformed string or a contradicting option is refused by name, without quoting the secret', () => {
  const base = `flotillas://${SECRET}@localhost`;
  const cases: [string | undefined, RegExp, ClientOptions?][] = [
    [undefined, /is undefined/],
    ['', /is empty.*APIKEY@HOST/],
    [`"${base}"`, /quotes/],
    [`https://${SECRET}@localhost`, /the scheme/],
    [SECRET, /the scheme/],
    [`flotilla://${SECRET}@localhost`, /only over TLS/],
    ['flotillas://@localhost', /API key .* is missing/],
    ['flotillas://undefined@localhost', /API key .* is missing/],
    [`flotillas://ann:${SECRET}@localhost`, /without a user/],
    [`flotillas://${SECRET}/x@localhost`, /API key is misplaced/],
    [`flotillas://${SECRET}%0A@localhost`, /API key contains/],
    [`flotillas://${SECRET}%@localhost`, /API key has an invalid "%"/],
    [`flotillas://flotilla-api-key-${SECRET.repeat(7)}`, /host contains a secret/],
    [`flotillas://${SECRET}@/orders`, /host 1: it is empty/],
    [`${base},localhost:${SECRET}`, /host 2: the port/],
    [`${base}/orders/${SECRET}`, /the stream/],
    [`${base}#${SECRET}`, /fragment/],
    [`${base}?pass=${SECRET}`, /parameter "pass" is unknown/],
    [`${base}?discover`, /"discover" is neither/],
    [`${base}?ca=`, /"ca" is not a fingerprint/],
    [`${base}?ca=${A},${SECRET}`, /"ca" is not a fingerprint/],
    [`${base}?ca=${A}&ca=${B}`, /"ca" is repeated/],
    [`flotilla://localhost?ca=${A}`, /"ca" needs TLS/],
    [base, /combined with hosts/, { hosts: 'localhost' }],
    [`${base}?ca=${A}`, /combined with the option ca/, { ca: '' }],
    ['flotilla://localhost', /no TLS, which apiKey needs/, { apiKey: SECRET }],
  ];
  for (const [url, message, options] of cases)
    assert.throws(
      () => new FlotillaClient({ url, ...options }),
      (error: FlotillaError) => {
        assert.match(`${error.code} ${error.message}`, new RegExp(`^INVALID_ARGUMENT url: .*${message.source}`));
        return !shown(error).includes(SECRET);
      },
      url,
    );
  assert.throws(() => new FlotillaClient({ url: base, ca: 'ca.pem' }), /ca: must be the text of a PEM certificate/);
  for (const hosts of ['https://127.0.0.1:3000', base])
    assert.throws(() => new FlotillaClient({ hosts }), /is a URL; .* as url$/);
});

test('options override the parts of a string, and a printed client shows no secret', async () => {
  const url = `flotillas://${SECRET}@localhost/orders?ca=${A}&discover=false`;
  const settingsOf = (options: ClientOptions) => {
    const { stream, hosts, cluster } = contextOf({ url, ...options });
    return [stream, hosts.allows('other:3000'), cluster.security.headers['authorization']];
  };
  assert.deepEqual(settingsOf({ stream: undefined }), ['orders', false, `Bearer ${SECRET}`]);
  assert.deepEqual(settingsOf({ stream: 'users', discover: true, token: 't' }), ['users', true, 'Bearer t']);
  await using client = new FlotillaClient({ url });
  assert.ok(!shown(client).includes(SECRET));
});

test('beside hosts, a url must be undefined', () => {
  assert.deepEqual(contextOf({ hosts: 'one', url: undefined }).hosts.all, ['one:3000']);
  assert.throws(() => contextOf({ hosts: 'one', url: 'https://shop.example' }), /url: cannot be combined with hosts/);
});

test("a key's string names only a stream that the key may use", () => {
  assert.equal(streamForKey([{ streams: ['a'] }], 'b'), 'a');
  assert.equal(streamForKey([{ streams: ['a', 'b'] }], 'b'), 'b');
  assert.equal(streamForKey([{ streams: ['a', 'b'] }]), undefined);
  assert.equal(streamForKey([{ streams: ['a'] }, { streams: [] }]), undefined);
});
