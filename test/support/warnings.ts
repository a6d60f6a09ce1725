import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { EmittedWarnings } from '../../src/client/options/warnings.ts';

/** Collects the process warnings of a test instead of printing them. */
export function captureWarnings(context: TestContext): string[] {
  const warnings: string[] = [];
  context.mock.method(process, 'emitWarning', (message: unknown) => void warnings.push(String(message)));
  return warnings;
}

/** Collects warnings as `CODE: message`, including those that an earlier test in this process has already caused. */
export function captureCodedWarnings({ mock }: Pick<TestContext, 'mock'>): string[] {
  const warnings: string[] = [];
  mock.method(EmittedWarnings.prototype, 'add', EmittedWarnings.prototype.add.bind(new EmittedWarnings()));
  mock.method(process, 'emitWarning', (message: unknown, { type, code, detail }: NodeJS.EmitWarningOptions = {}) => {
    if (type === 'FlotillaWarning') warnings.push(`${code}: ${message}\n${detail ?? ''}`.trimEnd());
  });
  return warnings;
}

/** Fails if the standard error of a program has a warning whose code is not expected. */
export function assertNoWarnings(stderr: string, expected: readonly string[] = []): void {
  const isUnexpected = (line: string): boolean =>
    line.includes('FlotillaWarning:') && !expected.some((code) => line.includes(`[${code}]`));
  assert.deepEqual(stderr.split('\n').filter(isUnexpected), []);
}
