import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

const FIXTURE = fileURLToPath(new URL('../support/processes/v8-flag-fixture.ts', import.meta.url));

for (const [title, version, options, expected] of [
  ['sets a flag on a tested major version', '26.10.0', [], 'true function'],
  ['sets no flag on the next major version', '27.1.0', [], 'false undefined'],
  ['sets no flag on a later major version', '260.0.0', [], 'false undefined'],
  ['keeps a value from the command line', '26.10.0', ['--no-expose_gc'], 'false undefined'],
] as const) {
  it(title, async () => {
    const { stdout } = await promisify(execFile)(process.execPath, [...options, FIXTURE, version]);
    assert.equal(stdout, expected);
  });
}
