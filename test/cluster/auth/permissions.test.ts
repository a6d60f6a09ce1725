import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { ACTIONS, ACTIONS_AND_ROLES } from '../../../src/base/index.ts';
import type { Grant, TokenOptions } from '../../../src/client/index.ts';
import { requestSchemas } from '../../../src/codecs/index.ts';
import { channelSecurity } from '../../../src/grpc-transport/index.ts';
import { OPERATIONS, type Operation } from '../../../src/operations/index.ts';
import { ClusterKey, TokenKeys } from '../../../src/security/index.ts';
import { type HttpOperation, httpOperations } from '../../support/clients/http-operations.ts';
import { RawCaller } from '../../support/clients/raw-call.ts';
import { Cluster } from '../../support/processes/cluster.ts';
import { getOverTls } from '../../support/processes/secure-cluster.ts';

const RPCS = Object.values<Operation>(OPERATIONS).filter(({ rpc }) => rpc !== undefined);

/** The permission that each call requires. test/operations/table.test.ts checks the table itself. */
const NEEDED: Readonly<Record<string, string>> = {
  ...Object.fromEntries(RPCS.map(({ rpc, permission }) => [rpc, permission])),
  'ScheduleService/CancelScheduled': 'append or manage',
  'RecurringService/PauseRecurring': 'append or manage',
  'RecurringService/ResumeRecurring': 'append or manage',
  'RecurringService/DeleteRecurring': 'append or manage',
  'TagService/RepairTags': 'append and read',
};

function suffices(actions: readonly string[], needed: string): boolean {
  return needed === 'any' || needed.split(' and ').every((part) => actions.some((action) => part.includes(action)));
}

/** The standard gRPC services. */
const STANDARD = ['/grpc.health.v1.Health/Check', '/grpc.reflection.v1.ServerReflection/ServerReflectionInfo'];

/** Calls that have no stream, or name it only later. A permission on any stream is sufficient. */
const ANYWHERE = new Set(['EventService/Produce', 'StreamService/ListStreams']);
/** Calls that accept a namespace-limited caller and restrict it to its namespaces. */
const NARROWED = new Set(RPCS.filter(({ scoped }) => scoped).map(({ rpc }) => rpc));

const NOTHING = new Uint8Array(0);
/** Minimal requests for the calls that reject an empty message regardless of the caller. */
const REQUESTS: Readonly<Record<string, Uint8Array>> = {
  'StreamService/SetStream': Uint8Array.from([0x12, 0]),
  'StreamService/PreviewRetention': Uint8Array.from([0x12, 0]),
  'GroupService/Consume': Uint8Array.from([0x0a, 3, 0x12, 1, 0x67]),
};

/** /metrics requires the same permission as GetStatus. */
const HTTP_OPERATIONS: readonly HttpOperation[] = [
  ...httpOperations(),
  { call: 'ClusterService/GetStatus', method: 'GET', path: '/metrics', headers: {}, body: undefined },
];

test('every call is allowed only to callers with the required permission', async (context) => {
  const cluster = await Cluster.plan({ nodes: 1, isEmbedded: true, isSecure: true });
  context.after(() => cluster.close());
  await cluster.start();
  const { ca, identity } = cluster.key;
  const { access } = cluster.client({ ca, identity });
  const descriptors = requestSchemas(readFileSync(new URL('../../../proto/flotilla.binpb', import.meta.url)));
  const methods = [...descriptors.keys()].map((path) => path.replace('/flotilla.v1.', '')).sort();
  assert.deepEqual(methods, Object.keys(NEEDED).sort());

  /** Checks that HTTP denies this key the same calls as gRPC does. */
  const checkHttp = async (apiKey: string | undefined, refusals: Readonly<Record<string, string>>): Promise<void> => {
    const credential = apiKey === undefined ? {} : { authorization: `Bearer ${apiKey}` };
    const url = `https://127.0.0.1:${cluster.node(1).port + 1000}`;
    for (const { call, method, path, headers, body } of HTTP_OPERATIONS) {
      const { text } = await getOverTls(url + path, [ca], { ...headers, ...credential }, undefined, { method, body });
      const [, code] = /"code":"(UNAUTHENTICATED|PERMISSION_DENIED)"/.exec(text) ?? [];
      assert.equal(code, refusals[call], `${method} ${path}: ${text}`);
    }
  };
  /** Returns the auth error code of each call that is denied to this key. */
  const refusalsTo = async (apiKey: string | undefined): Promise<Record<string, string>> => {
    const caller = new RawCaller(cluster.node(1), channelSecurity({ authorities: [ca], apiKey }));
    const refusals: Record<string, string> = {};
    for (const method of [...methods, ...STANDARD]) {
      const { code = '' } = await caller.call(method, REQUESTS[method] ?? NOTHING);
      if (code === 'UNAUTHENTICATED' || code === 'PERMISSION_DENIED') refusals[method] = code;
    }
    caller.close();
    await checkHttp(apiKey, refusals);
    return refusals;
  };
  const keyWith = async (name: string, permission: Partial<Grant>): Promise<string> => {
    const whole = { actions: ACTIONS, ...permission };
    return (await access.createKey(name, [whole])).secret;
  };
  const deniedWhere = (isDenied: (needed: string, method: string) => boolean): Record<string, string> =>
    Object.fromEntries(
      methods.flatMap((method) => (isDenied(NEEDED[method] ?? '', method) ? [[method, 'PERMISSION_DENIED']] : [])),
    );

  const tokenOf = async (apiKey: string, asked: TokenOptions): Promise<string> =>
    (await cluster.client({ ca, apiKey }).access.createToken(asked)).token;

  await context.test(
    'denies every call if the credential is missing, revoked, forged, truncated or expired',
    async () => {
      const secret = await keyWith('gone', {});
      const revoked = await tokenOf(secret, {});
      await access.revokeKey('gone');
      const expired = await tokenOf(await keyWith('here', {}), { lifetimeMs: 1 });
      const user = { user: 'ann', password: 'a long password' };
      await access.createUser(user.user, user.password, [{ actions: ACTIONS }]);
      const { token: ofNobody } = await access.createToken(user);
      await access.deleteUser(user.user);
      const all = Object.fromEntries([...methods, ...STANDARD].map((method) => [method, 'UNAUTHENTICATED']));
      const [head, claims = '', signature] = (await tokenOf(await keyWith('good', {}), {})).split('.');
      const said = JSON.parse(Buffer.from(claims, 'base64url').toString());
      const encoded = (value: object): string => Buffer.from(JSON.stringify(value)).toString('base64url');
      const refused = {
        forged: `${head}.${encoded({ ...said, exp: said.exp + 1 })}.${signature}`,
        unsigned: `${encoded({ alg: 'none' })}.${claims}.`,
        foreign: new TokenKeys(ClusterKey.generate()).sign(said, said.exp * 1000),
        none: undefined,
        secret,
        revoked,
        expired,
        ofNobody,
        cut: 'flotilla-api-key-',
        path: cluster.key.path,
      };
      for (const [name, credential] of Object.entries(refused))
        assert.deepEqual(await refusalsTo(credential), all, name);
    },
  );

  const everything = await keyWith('everything', {});
  const roles: Record<string, readonly string[]> = {
    admin: ACTIONS,
    producer: ['append'],
    consumer: ['read', 'consume'],
  };
  for (const action of ACTIONS_AND_ROLES)
    await context.test(`${action} allows only its own calls, by API key and by token`, async () => {
      const denied = deniedWhere((needed) => !suffices(roles[action] ?? [action], needed));
      assert.deepEqual(await refusalsTo(await keyWith(action, { actions: [action] })), denied);
      const narrowed = [{ actions: [action] }];
      assert.deepEqual(await refusalsTo(await tokenOf(everything, { permissions: narrowed })), denied);
    });

  await context.test('append and read together also allow the calls that need both', async () => {
    const actions = ['append', 'read'] as const;
    const denied = deniedWhere((needed) => !suffices(actions, needed));
    assert.deepEqual(await refusalsTo(await keyWith('both', { actions })), denied);
  });

  await context.test('permissions for another stream do not apply', async () => {
    const denied = deniedWhere((needed, method) => needed !== 'any' && !ANYWHERE.has(method));
    assert.deepEqual(await refusalsTo(await keyWith('other-stream', { streams: ['other'] })), denied);
  });

  await context.test('permissions for some namespaces allow only namespace-aware calls', async () => {
    const denied = deniedWhere((needed, method) => needed !== 'any' && !ANYWHERE.has(method) && !NARROWED.has(method));
    const actions = ACTIONS.filter((action) => !['admin', 'monitor', 'erase'].includes(action));
    assert.deepEqual(await refusalsTo(await keyWith('some', { actions, namespaces: ['/a/**'] })), denied);
  });
});
