/**
 * Prints the peak size of V8's young generation in bytes, under a workload with many surviving objects.
 * Usage: `young-generation-fixture.ts bounded|unbounded`
 */
import { Session } from 'node:inspector/promises';
import { setImmediate as turn } from 'node:timers/promises';
import { getHeapSpaceStatistics } from 'node:v8';
import { keepYoungGenerationSmall } from '../../../cli/server/heap.js';

// Loading modules can already exceed the target, so start as a node does after its first idle collection.
const session = new Session();
session.connect();
const keepAlive = setInterval(() => undefined, 10);
await session.post('HeapProfiler.collectGarbage');
clearInterval(keepAlive);

if (process.argv[2] === 'bounded') keepYoungGenerationSmall();
let largest = 0;
let kept: object[] = [];
for (let round = 0; round < 400; round++) {
  for (let at = 0; at < 10_000; at++) kept.push({ round, at, text: `${at}` });
  if (round % 5 === 0) kept = [];
  // Measure the capacity, because on Node.js 24 `space_size` also counts pinned pages of the last collection.
  for (const { space_name: name, space_used_size: used, space_available_size: free } of getHeapSpaceStatistics())
    if (name === 'new_space') largest = Math.max(largest, 2 * (used + free));
  await turn();
}
process.stdout.write(`${largest}`);
