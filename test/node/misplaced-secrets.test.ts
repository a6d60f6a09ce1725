import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { inspect } from 'node:util';
import { runCommandLine } from '../../cli/command-line.ts';
import { FlotillaError } from '../../src/base/index.ts';
import { securityOf } from '../../src/client/admin/access.ts';
import { FlotillaClient } from '../../src/client/index.ts';
import { parseContexts } from '../../src/node/config/contexts.ts';
import { type ConfigInput, environmentName, OPTION_NAMES, resolveConfig } from '../../src/node/config/index.ts';
import { ClusterKey, TokenKeys } from '../../src/security/index.ts';
import { createLogging } from '../../src/telemetry/index.ts';

const BODY = 'q3Zr8_kLw0Xv-7TnB2mYhC5dJf9sGuA1eRpO4iNxW6E';
const CLUSTER_KEY = `flotilla-cluster-key-${BODY}`;
const API_KEY = `flotilla-api-key-${BODY}`;
const TOKEN = new TokenKeys(ClusterKey.parse(CLUSTER_KEY)).sign({ sub: 'ann' }, 2e12);
const PEM = String(generateKeyPairSync('ed25519').privateKey.export({ type: 'pkcs8', format: 'pem' }));
const BASE64 = Buffer.from(BODY, 'base64url').toString('base64');
const PASSWORD = 'Tr0ub4dor/horse';

/** Each secret as a user might paste it, and its confidential part. */
const SECRETS: readonly (readonly [pasted: string, confidential: string])[] = [
  [CLUSTER_KEY, BODY],
  [`${API_KEY}\r\n`, BODY],
  [`"${CLUSTER_KEY}"`, BODY],
  [`${API_KEY.slice(0, 30)}\n${API_KEY.slice(30)}`, BODY],
  [btoa(CLUSTER_KEY), btoa(BODY)],
  [TOKEN, TOKEN.slice(-43)],
  [`whsec_${BASE64}`, BASE64],
  [PEM, PEM.slice(28, 92)],
  [PEM.replaceAll('\n', '\\n'), PEM.slice(28, 92)],
  [btoa(PEM), btoa(PEM).slice(40)],
  [`https://ann:${PASSWORD}@localhost:1`, PASSWORD],
];

function assertHidden(shown: unknown, confidential: string): true {
  const text = typeof shown === 'string' ? shown : inspect(shown, { depth: null });
  for (let at = 0; at + 8 <= confidential.length; at++) assert.ok(!text.includes(confidential.slice(at, at + 8)), text);
  return true;
}

async function problemsOf(input: Partial<ConfigInput>): Promise<string> {
  const resolution = await resolveConfig({
    flags: {},
    env: {},
    readFile: (path) => readFileSync(path, 'utf8'),
    ...input,
  });
  assert.ok('problems' in resolution, inspect(input));
  return resolution.problems.join('\n');
}

test('the cluster key variable accepts the keys themselves', async () => {
  const other = ClusterKey.generate().text;
  const env = { FLOTILLA_SERVER_CLUSTER_KEY: `${CLUSTER_KEY},${other}\n` };
  const resolution = await resolveConfig({ flags: {}, env, readFile: assert.fail, modeOf: assert.fail });
  assert.ok('config' in resolution);
  assert.deepEqual(
    resolution.config.clusterKeys.map(({ text }) => text),
    [CLUSTER_KEY, other],
  );
  assert.deepEqual(resolution.config.warnings, []);
});

test('warns if other users can read a configuration file that contains the cluster key', async () => {
  const readFile = (): string => `cluster-key: ${CLUSTER_KEY}`;
  const resolution = await resolveConfig({ flags: { config: 'f.yaml' }, env: {}, readFile, modeOf: () => 0o644 });
  assert.ok('config' in resolution);
  assert.deepEqual(resolution.config.warnings, [
    'other users can read the cluster key in f.yaml; run: chmod 600 f.yaml',
  ]);
});

test('every server setting refuses a misplaced secret without quoting it', async () => {
  for (const name of OPTION_NAMES) {
    for (const [pasted, confidential] of SECRETS) {
      if (name === 'cluster-key' && pasted === CLUSTER_KEY) continue;
      assertHidden(await problemsOf({ flags: { [name]: pasted } }), confidential);
      assertHidden(await problemsOf({ env: { [environmentName(name)]: pasted } }), confidential);
    }
  }
});

test('a key of unknown form is not quoted in place of its file', async () => {
  for (const key of [BODY, BASE64, `/${BASE64}`, PASSWORD, Buffer.from(BODY).toString('hex')]) {
    const problems = await problemsOf({ env: { FLOTILLA_SERVER_CLUSTER_KEY: key } });
    assert.match(problems, /^FLOTILLA_SERVER_CLUSTER_KEY: .*ENOENT/);
    assertHidden(problems, key);
    assertHidden(await problemsOf({ flags: { 'cluster-key': CLUSTER_KEY, 'tls-cert': key, 'tls-key': key } }), key);
  }
  for (const path of ['missing/flotilla-cluster-key-production', './Missing/KEY', 'Missing2.key'])
    assert.ok((await problemsOf({ flags: { 'cluster-key': path } })).includes(path));
});

test('errors in configuration and context files quote no secret', async () => {
  for (const line of ['token: *$', 'token: !$ a', 'token: |$', '$: 1', '{ token:$ }', '{ token $ }']) {
    for (const [pasted, confidential] of [
      [API_KEY, BODY],
      [PASSWORD, PASSWORD],
    ] as const) {
      const text = line.replace('$', pasted);
      const readFile = (): string => text.replace('token', 'cluster-key');
      assertHidden(await problemsOf({ flags: { config: 'f.yaml' }, readFile }), confidential);
      assert.throws(
        () => parseContexts(`contexts:\n  a:\n    ${text}`),
        (error) => assertHidden(error, confidential),
      );
    }
  }
});

test('a secret in a host is refused before it can reach a name server', async () => {
  for (const [hosts, confidential] of [...SECRETS, [`ann:${PASSWORD}@localhost`, PASSWORD] as const]) {
    assert.throws(
      () => new FlotillaClient({ hosts }),
      (error) => assertHidden(error, confidential),
    );
    assertHidden(await problemsOf({ flags: { 'peer-addr': hosts } }), confidential);
  }
});

test('the client trims a credential, and refuses one that a header cannot hold', () => {
  for (const option of ['apiKey', 'token']) {
    assert.deepEqual(securityOf({ [option]: `${BODY}\r\n` }).headers, { authorization: `Bearer ${BODY}` });
    assert.throws(
      () => securityOf({ [option]: `${BODY}\n${BODY}` }),
      (error: Error) => error.message.startsWith(`${option}: `) && assertHidden(error, BODY),
    );
  }
});

test('errors, their causes and log lines mask secrets', async (context) => {
  const folder = mkdtempSync(join(tmpdir(), 'flotilla-secrets-'));
  context.after(() => rmSync(folder, { recursive: true }));
  const path = join(folder, 'log');
  const logging = createLogging({
    levels: { default: 'info', modules: {} },
    destination: { kind: 'file', path },
    actor: 1,
  });
  for (const [pasted, confidential] of SECRETS) {
    const cause = new Error('failed', { cause: Object.assign(new Error(`open '${pasted}'`), { path: pasted }) });
    assertHidden(new FlotillaError('INTERNAL', JSON.stringify(pasted), { cause }), confidential);
    logging.logger('node').warn({ user: pasted, error: cause, count: 7 }, JSON.stringify(pasted));
  }
  await logging.flush();
  logging.close();
  const log = readFileSync(path, 'utf8');
  for (const [, confidential] of SECRETS) assertHidden(log, confidential);
  assert.deepEqual(
    log
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line).count),
    SECRETS.map(() => 7),
  );
});

test('text without a secret keeps its message and its cause', () => {
  for (const text of ['must be whsec_ and Base64', 'http://localhost:80/ann@shop', 'flotilla-api-key-production.txt']) {
    const cause = new Error(text);
    const error = new FlotillaError('INTERNAL', text, { cause });
    assert.equal(error.message, text);
    assert.equal(error.cause, cause);
  }
});

test('usage errors of the CLI quote no secret', async (context) => {
  const write = context.mock.method(process.stderr, 'write', () => true);
  const check = async (line: string, pasted: string, confidential: string): Promise<void> => {
    write.mock.resetCalls();
    assert.equal(await runCommandLine(line.split(' ').map((word) => word.replace('$', pasted))), 2, line);
    const stderr = write.mock.calls.map((call) => call.arguments[0]).join('');
    assert.match(stderr, /error: /);
    assertHidden(stderr, confidential);
  };
  for (const line of ['help $', 'key $', 'key list --ca $', 'key list -p $', 'key list --context $'])
    for (const [pasted, confidential] of SECRETS) await check(line, pasted, confidential);
  for (const line of [
    'cluster ca --cluster-key $',
    'key list --api-key $\nx',
    'user create ann $',
    'user create ann --pasword=$',
    '--password $ user create ann',
    '--password=$ user create ann',
    'user --password $ create ann',
    'webhook set a --header-file $',
  ])
    await check(line, PASSWORD, PASSWORD);
});
