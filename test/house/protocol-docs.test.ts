import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { test } from 'node:test';
import { protocolDocs } from '../../scripts/generate/protocol-docs.ts';

test('the gRPC reference matches the files in proto/ (regenerate it with npm run generate)', () => {
  const files = protocolDocs();
  for (const [path, text] of Object.entries(files)) {
    assert.equal(readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8'), text, path);
    assert.match(text, /Appends one batch atomically\./);
  }
  const html = files['proto/reference.html'] ?? '';
  const ids = [...html.matchAll(/ id="([^"]+)"/g)].map(([, id]) => id);
  assert.equal(new Set(ids).size, ids.length, 'two headings have the same anchor');
  for (const [, name] of html.matchAll(/href="#([^"]+)"/g)) assert.ok(ids.includes(name), name);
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
