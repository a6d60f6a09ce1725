import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { type MessageSchema, requestSchemas } from '../../src/codecs/protobuf/message-schema.ts';
import { CONDITION } from '../../src/http/events/append.ts';
import type { Schema } from '../../src/http/openapi/schema.ts';
import { apiRoutes } from '../../src/http/routes/api-routes.ts';
import { MESSAGES } from '../../src/http/websocket/socket-session.ts';
import { operationOfRpc } from '../../src/operations/index.ts';
import { stubService } from '../support/fakes/untouchable.ts';
import { type Decisions, HTTP_FIELDS, MESSAGE_FIELDS } from './field-decisions.ts';

const PACKAGE = 'flotilla.v1.';

/** The messages that each call of a client can contain. */
const CALLS = new Map(
  [...requestSchemas(readFileSync(new URL('../../proto/flotilla.binpb', import.meta.url)))]
    .filter(([path]) => path.startsWith(`/${PACKAGE}`) && operationOfRpc(path)?.permission !== 'peer')
    .map(([path, request]) => [path.slice(PACKAGE.length + 1), messagesIn(request)]),
);

function messagesIn(request: MessageSchema): { name: string; fields: string[] }[] {
  const found = new Set([request]);
  for (const { fields } of found) for (const field of fields) if (field?.message) found.add(field.message);
  return [...found].map(({ name, fields }) => ({
    name: name.slice(PACKAGE.length),
    fields: fields.flatMap((field) => field?.name ?? []),
  }));
}

function keysIn({ properties = {}, items, additionalProperties, anyOf = [] }: Schema): string[] {
  const nested = [...Object.values(properties), items, additionalProperties, ...anyOf];
  return [...Object.keys(properties), ...nested.flatMap((schema) => (schema ? keysIn(schema) : []))];
}

/** Ignores the differences between the naming conventions of protobuf, JSON and headers. */
const plain = (field: string): string => field.replace(/[-_]/g, '').toLowerCase();

function assertDecided(fields: readonly string[], table: Readonly<Record<string, Decisions>>): void {
  const decided = Object.entries(table).flatMap(([owner, decisions]) =>
    Object.values(decisions).flatMap((names: string) => names.split(/\s+/).map((name) => `${owner}.${name}`)),
  );
  const missingFrom = (others: readonly string[], names: readonly string[]): string[] => {
    const known = new Set(others.map(plain));
    return [...new Set(names)].filter((name) => !known.has(plain(name)));
  };
  const problems = [
    ...missingFrom(decided, fields).map((name) => `${name}: decide what it may reveal or change`),
    ...missingFrom(fields, decided).map((name) => `${name}: remove it`),
    ...decided.filter((name, at) => decided.indexOf(name) < at).map((name) => `${name}: is listed twice`),
  ];
  assert.ok(problems.length === 0, `update test/operations/field-decisions.ts:\n${problems.join('\n')}`);
}

test('every field of a gRPC request has a decision about its permissions', () => {
  const all = [...CALLS.values()].flat().flatMap(({ name, fields }) => fields.map((field) => `${name}.${field}`));
  assertDecided(all, MESSAGE_FIELDS);
});

test('every parameter that only HTTP or a WebSocket accepts has a decision about its permissions', () => {
  const all = apiRoutes(stubService()).flatMap(({ path, operation }) => {
    if (operation === undefined) return [];
    const { call, query, headers = {}, body = {}, isSocket } = operation;
    const schemas: Schema[] = [{ properties: { ...query, ...headers } }, ...Object.values(body)];
    if ('Append-Condition' in headers) schemas.push(CONDITION);
    if (isSocket) schemas.push(...Object.values(MESSAGES));
    const ofGrpc = new Set(CALLS.get(call)?.flatMap(({ fields }) => fields.map(plain)));
    const names = [...(path.match(/(?<=\{)\w+/g) ?? []), ...schemas.flatMap(keysIn)];
    return names.filter((name) => !ofGrpc.has(plain(name))).map((name) => `${call}.${name}`);
  });
  assertDecided(all, HTTP_FIELDS);
});

test('a call that accepts restricted callers has no field that relies on unrestricted access', () => {
  for (const call of new Set([...CALLS.keys(), ...Object.keys(HTTP_FIELDS)])) {
    const { scoped, group, permission = 'any' } = operationOfRpc(call) ?? {};
    if (!scoped && group === undefined && permission !== 'any') continue;
    assert.equal(HTTP_FIELDS[call]?.unrestricted, undefined, call);
    for (const { name } of CALLS.get(call) ?? [])
      assert.equal(MESSAGE_FIELDS[name]?.unrestricted, undefined, `${name} in ${call}`);
  }
});

test('the target fields of a request are those that the dispatcher authorizes', () => {
  for (const [call, [{ name, fields }]] of CALLS) {
    const authorized = fields.filter((field) => field === 'stream' || field === operationOfRpc(call)?.group);
    assert.equal(MESSAGE_FIELDS[name]?.target ?? '', authorized.join(' '), call);
  }
});
