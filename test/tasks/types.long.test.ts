import assert from 'node:assert/strict';
import { resolve } from 'node:path';
import { test } from 'node:test';
import ts from 'typescript';

const OPTIONS = {
  strict: true,
  skipLibCheck: true,
  module: ts.ModuleKind.NodeNext,
  types: ['node'],
  noEmit: true,
  allowImportingTsExtensions: true,
};

function errorsIn(name: string): string {
  const path = resolve(import.meta.dirname, name);
  const host = ts.createCompilerHost(OPTIONS);
  const program = ts.createProgram([path], OPTIONS, host);
  const file = program.getSourceFile(path);
  return ts.formatDiagnostics(
    [...program.getSyntacticDiagnostics(file), ...program.getSemanticDiagnostics(file)],
    host,
  );
}

test("the type of a step's result is what the record gives back", () => {
  assert.equal(errorsIn('stored-program.ts'), '');
});

test('a wrong signal name or value is a compile error', () => {
  assert.equal(errorsIn('signals-program.ts'), '');
});
