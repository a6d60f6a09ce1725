/** Tests the compiler's error messages for mistakes, and its workload with many definitions. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { test } from 'node:test';
import ts from 'typescript';
import { plainProgram, typedProgram } from './definitions-program.js';

const PATH = resolve('test/client/typed/strict-program.ts');
const OPTIONS = { strict: true, skipLibCheck: true, module: ts.ModuleKind.NodeNext, types: ['node'], noEmit: true };

/** Checks only this text, as if it were the file at PATH. */
function check(text: string) {
  const host = ts.createCompilerHost(OPTIONS);
  host.readFile = (path) => (resolve(path) === PATH ? text : ts.sys.readFile(path));
  const program = ts.createProgram([PATH], OPTIONS, host);
  const file = program.getSourceFile(PATH);
  const errors = program.getSemanticDiagnostics(file).map(({ start = 0, messageText }) => ({
    line: file?.getLineAndCharacterOfPosition(start).line ?? 0,
    message: ts.flattenDiagnosticMessageText(messageText, '\n'),
  }));
  return { errors, instantiations: program.getInstantiationCount() };
}

test('each misuse of the typed API causes one short compiler error that explains it', () => {
  const lines = readFileSync(PATH, 'utf8').split('\n');
  const expected = lines.flatMap((line, at) => {
    const part = /@ts-expect-error (.*)/.exec(line)?.[1];
    return part === undefined ? [] : [{ line: at + 1, part }];
  });
  const { errors } = check(lines.join('\n').replaceAll('@ts-expect-error', ''));
  assert.deepEqual(
    errors.map(({ line }) => line),
    expected.map(({ line }) => line),
    errors.map(({ message }) => message).join('\n'),
  );
  for (const [at, { message }] of errors.entries()) {
    assert.ok(message.includes(expected[at]?.part ?? ''), message);
    // A mistake in a definition is reported for both forms of defineEvents.
    if (!message.startsWith('No overload')) assert.ok(message.length < 400, message);
  }
});

test("the compiler's work grows in proportion to the number of definitions", () => {
  const [small, large] = [100, 300].map((count) => check(typedProgram(count, '../../../src/client/index.js')));
  assert.deepEqual([small?.errors, large?.errors, check(plainProgram(10)).errors], [[], [], []]);
  assert.ok(small && large && large.instantiations < 4 * small.instantiations, JSON.stringify([small, large]));
});
