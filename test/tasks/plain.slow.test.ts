import { test } from 'node:test';
import { assertSameAsPlainFunctions, seedsFrom } from './plain-comparison.ts';
import { testViolation, VIOLATIONS } from './plain-violations.ts';

test('runs do what their handlers do as plain functions (seeds 1 to 15)', async (context) => {
  context.diagnostic(await assertSameAsPlainFunctions(seedsFrom(1, 15)));
});

for (const violation of VIOLATIONS) testViolation(violation);
