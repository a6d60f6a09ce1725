import assert from 'node:assert/strict';
import { test } from 'node:test';
import { UNKNOWN_VERSION } from '../../src/base/index.js';
import { ActiveVersion, FEATURES, newestFeatureOf, OPERATIONS, requirementOf } from '../../src/operations/index.js';
import { AppendAdmission } from '../../src/service/produce/append-admission.js';
import { missingFeature } from '../../src/stream/append/version-wait.js';
import { packBody, SUPPORTED_VERSIONS } from '../../src/wire/index.js';

const PLAIN = packBody([{ namespace: '/a', data: new Uint8Array() }]);
const TAGGED = packBody([{ namespace: '/a', data: new Uint8Array(), tags: ['a'] }]);

test('a request requires the highest version among its features, in whatever order they are listed', () => {
  const headers = { 'x-team': 'a' };
  const { createWebhook } = OPERATIONS;
  for (const requires of [createWebhook.requires, [...createWebhook.requires].reverse()]) {
    const needs = (settings: object) => requirementOf({ ...createWebhook, requires }, { settings });
    assert.equal(needs({ headers, orderBy: ['/a/*'] }), FEATURES.orderingKeys);
    assert.equal(needs({ headers }), FEATURES.webhookHeaders);
    assert.equal(needs({}), undefined);
  }
  assert.equal(newestFeatureOf({ requires: [FEATURES.tags, FEATURES.erasureLimit, FEATURES.latest] }).version, 6);
});

test('append and produce require keys, tags and query conditions', () => {
  for (const operation of [OPERATIONS.append, OPERATIONS.produce]) {
    const needs = (fields: object) => requirementOf(operation, { body: PLAIN, ...fields });
    assert.equal(needs({ conditions: [{ globs: ['/a'] }] }), undefined);
    assert.equal(needs({ body: TAGGED }), FEATURES.tags);
    assert.equal(needs({ body: TAGGED, idempotencyKey: 'k' }), FEATURES.idempotencyKeys);
    assert.equal(needs({ conditions: [{ globs: [], tags: ['a'] }] }), FEATURES.conditionQueries);
  }
});

test('a batch is neither relayed nor proposed before its features are active', () => {
  const relayAt = (version: number) =>
    new AppendAdmission({ limits: { eventDataBytes: 1024 }, activeVersion: () => version } as never).toRelayed({
      stream: '',
      content: { kind: 'packed', packed: TAGGED },
    });
  assert.throws(() => relayAt(UNKNOWN_VERSION), { code: 'NOT_READY' });
  assert.throws(() => relayAt(4), {
    code: 'UPGRADE_NEEDED',
    message: /^an event with tags requires cluster version 5/,
  });
  assert.equal(relayAt(5).content.kind, 'packed');
  assert.equal(missingFeature(new ActiveVersion(4), TAGGED, {}), FEATURES.tags);
  assert.equal(missingFeature(new ActiveVersion(4), PLAIN, {}), undefined);
  assert.equal(missingFeature(new ActiveVersion(5), TAGGED, {}), undefined);
});

test('every feature has a distinct name and a version that this build supports', () => {
  const features = Object.values(FEATURES);
  assert.equal(new Set(features.map(({ name }) => name)).size, features.length);
  for (const feature of features) assert.ok(new ActiveVersion(SUPPORTED_VERSIONS.highest).has(feature), feature.name);
});
