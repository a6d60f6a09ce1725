import assert from 'node:assert/strict';
import { test } from 'node:test';
import { unrestricted } from '../../src/base/index.ts';
import { proto } from '../../src/codecs/index.ts';
import { AuditLog } from '../../src/node/audit-log.ts';
import { OPERATIONS, type Operation } from '../../src/operations/index.ts';

/** Returns an audit log and the entries that it has logged. */
function auditLog(): { readonly audit: AuditLog; readonly told: [level: string, Record<string, unknown>][] } {
  const told: [string, Record<string, unknown>][] = [];
  const level = (name: string) => (fields: object) => void told.push([name, { ...fields }]);
  const logger = { debug: level('debug'), info: level('info'), warn: level('warn'), error: level('error') };
  return { audit: new AuditLog(logger), told };
}

const ANN = { caller: unrestricted('ann'), peer: '10.0.0.7:5000' };

test('logs an administrative call with its principal and target, but no other request fields', () => {
  const { audit, told } = auditLog();
  const request = { stream: 'orders', settings: { schemas: ['large'] }, name: '' };
  audit.answered('/flotilla.v1.StreamService/DeleteStream', ANN, 'OK', request);
  audit.answered('/flotilla.v1.EventService/Append', ANN, 'OK', { stream: 'orders' });
  const call = '/flotilla.v1.StreamService/DeleteStream';
  assert.deepEqual(told, [['info', { principal: 'ann', call, stream: 'orders', peer: '10.0.0.7:5000', code: 'OK' }]]);
});

test('logs exactly the calls that the table marks for auditing', () => {
  const { audit, told } = auditLog();
  for (const service of Object.values(proto)) {
    if (typeof service !== 'object' || !('fullName' in service)) continue;
    for (const { name } of Object.values(service.methods)) audit.answered(`/${service.fullName}/${name}`, ANN, 'OK');
  }
  const audited = Object.values<Operation>(OPERATIONS).filter(({ audit }) => audit);
  assert.deepEqual(told.map(([, { call }]) => call).sort(), audited.map(({ rpc }) => `/flotilla.v1.${rpc}`).sort());
});

test("logs that a revocation also pauses the account's webhooks", () => {
  const { audit, told } = auditLog();
  for (const pauseWebhooks of [true, false])
    audit.answered('/flotilla.v1.AccessService/RevokeApiKey', ANN, 'OK', { name: 'shop', pauseWebhooks });
  assert.deepEqual(
    told.map(([, { pauseWebhooks }]) => pauseWebhooks),
    [true, undefined],
  );
});

test('logs repeated denials once, regardless of the source port', () => {
  const { audit, told } = auditLog();
  for (let port = 1; port <= 2000; port++)
    audit.answered('/flotilla.v1.EventService/Append', { ...ANN, peer: `10.0.0.7:${port}` }, 'PERMISSION_DENIED');
  audit.answered('/flotilla.v1.EventService/Read', ANN, 'PERMISSION_DENIED');
  assert.deepEqual(
    told.map(([level, { call }]) => [level, call]),
    [
      ['warn', '/flotilla.v1.EventService/Append'],
      ['warn', '/flotilla.v1.EventService/Read'],
    ],
  );
});

test('keeps deeply nested or very long names out of the log', () => {
  const { audit, told } = auditLog();
  const user = JSON.parse('['.repeat(100_000) + ']'.repeat(100_000));
  audit.answered('/flotilla.v1.AccessService/CreateToken', ANN, 'INVALID_ARGUMENT', { user, name: 'x'.repeat(9999) });
  assert.ok(JSON.stringify(told).length < 400);
});
