import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
import { apiBreaks } from '../../scripts/compat/api-breaks.ts';
import { apiReport, ENTRIES, type Members } from '../../scripts/compat/api-report.ts';
import { cliFlags } from '../../scripts/compat/cli-flags.ts';
import {
  CURRENT_API_PATH,
  missingFrom,
  ROOT,
  readApi,
  recordPath,
  releases,
  unexplained,
} from '../../scripts/compat/records.ts';

const current = apiReport(ROOT);

test('the committed API report is up to date', () => {
  const committed = readApi(CURRENT_API_PATH);
  const before = { ...committed.exports, ...committed.types };
  const after = { ...current.exports, ...current.types };
  const changed = Object.keys({ ...before, ...after }).filter((name) => !isDeepStrictEqual(before[name], after[name]));
  assert.deepEqual(
    changed,
    [],
    `${changed.join(', ')} changed; run "node scripts/compat/record.ts" and review the diff`,
  );
});

test('removing an export or a method is reported', () => {
  const { 'flotilla/client type ClientOf': _, ...exports } = current.exports;
  const { findReceipt: __, ...client } = current.types['$FlotillaClient'] as Members;
  const reduced = { exports, types: { ...current.types, $FlotillaClient: client } };
  const breaks = apiBreaks(current, reduced);
  for (const name of ['flotilla/client type ClientOf', 'FlotillaClient.findReceipt'])
    assert.ok(breaks.includes(`${name}: removed`), `${name} in ${breaks}`);
});

test('each entry point lists its names', () => {
  for (const [entry, { folder }] of Object.entries(ENTRIES)) {
    const source = readFileSync(join(ROOT, 'src', folder, 'index.ts'), 'utf8');
    assert.doesNotMatch(source, /^export (type )?\*/m, `${entry} uses "export *"; list the names instead`);
  }
});

test('the declared values can be imported', async () => {
  for (const [entry = '', kind, name = ''] of Object.keys(current.exports).map((key) => key.split(' ')))
    if (kind === 'value') assert.ok(name in (await import(entry)), `${entry} does not export ${name}`);
});

for (const release of releases()) {
  const released = readApi(recordPath(release, 'api.yaml'));

  test(`the types and signatures of ${release} are still compatible`, () => {
    assert.deepEqual(unexplained(apiBreaks(released, current), release, 'api'), []);
  });

  test(`the commands and flags of ${release} still exist`, async () => {
    assert.deepEqual(unexplained(missingFrom(await cliFlags(ROOT), release, 'cli'), release, 'cli'), []);
  });
}
