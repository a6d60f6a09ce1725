import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { processWarning } from '../../src/base/index.ts';
import { WARNINGS } from '../../src/base/warning-codes.ts';
import { warnOnce } from '../../src/client/options/warnings.ts';
import { linesOf } from '../support/docs.ts';
import { CommandProcess, ROOT } from '../support/processes/command-process.ts';
import { assertNoWarnings } from '../support/warnings.ts';

const source = readdirSync(join(ROOT, 'src'), { recursive: true, encoding: 'utf8' })
  .filter((path) => path.endsWith('.ts'))
  .map((path) => readFileSync(join(ROOT, 'src', path), 'utf8'))
  .join('');

test('every warning has a code, and every code is used', () => {
  assert.equal(source.match(/emitWarning\((?!\s*\.\.\.processWarning\().*/g), null);
  assert.deepEqual(
    Object.keys(WARNINGS).filter((code) => !source.includes(`'${code}'`)),
    [],
  );
});

test('disabling one code leaves the others, which fail an example that does not expect them', async () => {
  const program = ['FLOTILLA_LATE_EVENTS', 'FLOTILLA_HANDLER_FAILED']
    .map((code) => `process.emitWarning(...${JSON.stringify(processWarning(code, 'text'))});`)
    .join('');
  const args = ['--disable-warning=FLOTILLA_LATE_EVENTS', '--eval', program];
  const { stderr } = await new CommandProcess(process.execPath, args).result();
  assert.throws(() => assertNoWarnings(stderr), /FLOTILLA_HANDLER_FAILED/);
  assertNoWarnings(stderr, ['FLOTILLA_HANDLER_FAILED']);
});

test('an example that runs in this process fails each time that it warns', async () => {
  const scope = { process: { on: () => warnOnce('FLOTILLA_SLOW_BATCH', 'text') } };
  for (let run = 0; run < 2; run++)
    await assert.rejects(linesOf('reference/warnings.md', 'process.on', scope), /FLOTILLA_SLOW_BATCH/);
});
