import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { test } from 'node:test';
import { PROTOCOL_DOCS, protocolDocs } from '../../scripts/protocol-docs.js';

test('docs/protocol.html matches the files in proto/ (regenerate it with npm run docs)', () => {
  const page = readFileSync(PROTOCOL_DOCS, 'utf8');
  assert.equal(page, protocolDocs());
  for (const [, name = ''] of page.matchAll(/href="#([^"]+)"/g)) assert.ok(page.includes(`id="${name}"`), name);
  assert.match(page, /Appends one batch atomically\./);
});

test('every proto file sets go_package', () => {
  const folder = new URL('../../proto/flotilla/v1/', import.meta.url);
  for (const name of readdirSync(folder))
    assert.match(readFileSync(new URL(name, folder), 'utf8'), /^option go_package = /m, name);
});

test('no proto field is `optional`, which the protoc of some distributions rejects', () => {
  const folder = new URL('../../proto/flotilla/v1/', import.meta.url);
  for (const name of readdirSync(folder))
    assert.doesNotMatch(readFileSync(new URL(name, folder), 'utf8'), /^\s*optional /m, name);
});
