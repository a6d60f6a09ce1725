import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { resolveConfig } from '../../src/node/config/index.ts';
import { ClusterKey } from '../../src/security/index.ts';

test('the error for a damaged cluster key in a variable says that the key itself is accepted', async () => {
  const { text } = ClusterKey.generate();
  for (const value of [`"${text}"`, text.slice(0, -1), btoa(text)]) {
    const env = { FLOTILLA_SERVER_CLUSTER_KEY: value };
    const result = await resolveConfig({ flags: {}, env, readFile: (path) => readFileSync(path, 'utf8') });
    assert.match(JSON.stringify(result), /or the whole key .* without quotes/);
    assert.equal(JSON.stringify(result).includes(value.slice(-30, -5)), false);
  }
});
