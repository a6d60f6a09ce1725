import type { TestContext } from 'node:test';

/** Collects the process warnings of a test instead of printing them. */
export function captureWarnings(context: TestContext): string[] {
  const warnings: string[] = [];
  context.mock.method(process, 'emitWarning', (message: unknown) => void warnings.push(String(message)));
  return warnings;
}
