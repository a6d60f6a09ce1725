import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FlotillaClient } from '../../src/client/index.js';
import { resolveConfig } from '../../src/node/config/index.js';
import { createTestCluster } from '../../src/testing/index.js';
import { captureCodedWarnings } from '../support/warnings.js';

const VARIABLE = 'FLOTILLA_EMPTY_SELECTIONS';
const selectNothing = (client: FlotillaClient) => client.projection('p', { glob: [] });

test('the variable is the default of emptySelections, and an unknown value is refused', async (context) => {
  context.after(() => Reflect.deleteProperty(process.env, VARIABLE));
  const warnings = captureCodedWarnings(context);
  process.env[VARIABLE] = 'refuse';
  await using strict = new FlotillaClient();
  await using lenient = new FlotillaClient({ emptySelections: 'warn' });
  assert.throws(() => selectNothing(strict), /glob: must not be empty/);
  selectNothing(lenient);
  assert.match(String(warnings), /^FLOTILLA_EMPTY_SELECTION: /);
  assert.throws(() => new FlotillaClient({ emptySelections: 'no' as never }), /emptySelections: .*warn or refuse/);
  process.env[VARIABLE] = 'true';
  assert.throws(() => new FlotillaClient(), /FLOTILLA_EMPTY_SELECTIONS: .*warn or refuse/);
  await assert.rejects(async () => (await createTestCluster()).close(), /FLOTILLA_EMPTY_SELECTIONS.*warn, refuse/);
});

test("in-process clients inherit their node's flag", async (context) => {
  const warnings = captureCodedWarnings(context);
  await using cluster = await createTestCluster({ flags: { 'empty-selections': 'refuse' } });
  assert.throws(() => selectNothing(cluster.client), /glob: must not be empty/);
  selectNothing(cluster.connect({ emptySelections: 'warn' }));
  assert.equal(warnings.length, 1);
});

test('a node reads the same variable, unless its own is set', async () => {
  for (const own of ['', 'warn']) {
    const env = { [VARIABLE]: 'refuse', FLOTILLA_SERVER_EMPTY_SELECTIONS: own };
    const resolution = await resolveConfig({ flags: {}, env, readFile: () => '' });
    assert.ok('config' in resolution);
    assert.deepEqual([resolution.config.emptySelections, resolution.config.warnings], [own || 'refuse', []]);
  }
});
