import { test } from 'node:test';
import { scaled } from '../support/scale.ts';
import { assertSameAsPlainFunctions, seedsFrom } from './plain-comparison.ts';

const PER_CLUSTER = 40;

for (let cluster = 0; cluster < scaled(4, 50); cluster++) {
  const seeds = seedsFrom(16 + cluster * PER_CLUSTER, PER_CLUSTER);
  test(`runs do what their handlers do as plain functions (seeds ${seeds[0]} to ${seeds.at(-1)})`, async (context) => {
    context.diagnostic(await assertSameAsPlainFunctions(seeds));
  });
}
