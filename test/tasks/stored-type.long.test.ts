import assert from 'node:assert/strict';
import { resolve } from 'node:path';
import { test } from 'node:test';
import ts from 'typescript';

const PATH = resolve(import.meta.dirname, 'stored-program.ts');
const OPTIONS = {
  strict: true,
  skipLibCheck: true,
  module: ts.ModuleKind.NodeNext,
  types: ['node'],
  noEmit: true,
  allowImportingTsExtensions: true,
};

test("the type of a step's result is what the record gives back", () => {
  const host = ts.createCompilerHost(OPTIONS);
  const program = ts.createProgram([PATH], OPTIONS, host);
  const file = program.getSourceFile(PATH);
  const errors = [...program.getSyntacticDiagnostics(file), ...program.getSemanticDiagnostics(file)];
  assert.equal(ts.formatDiagnostics(errors, host), '');
});
