import assert from 'node:assert/strict';
import { delimiter, join } from 'node:path';
import { CommandProcess, ROOT } from '../../support/processes/command-process.ts';
import { assertNoWarnings } from '../../support/warnings.ts';

export const EXAMPLES = join(ROOT, 'cluster-examples');

const installed = (name) => join(ROOT, '.setup', name, 'bin');
/** Adds the programs that .ci/run installs from conda-forge. Its kubectl comes first, to match the API server. */
export const PATH = [installed('kubernetes'), process.env['PATH'], ...['helm', 'actionlint'].map(installed)].join(
  delimiter,
);

export function run(program, ...args) {
  return new CommandProcess(program, args, { env: { PATH } }).result();
}

export async function outputOf(program, ...args) {
  const { code, stdout, stderr } = await run(program, ...args);
  assert.equal(code, 0, `${program} failed (see docs/internals/testing.md if it is missing):\n${stdout}${stderr}`);
  return stdout;
}

/** Waits for a command to succeed without a process warning. */
export async function stdoutOf(command) {
  const { code, stdout, stderr } = await command.result();
  assert.equal(code, 0, stdout + stderr);
  assertNoWarnings(stderr);
  return stdout;
}
