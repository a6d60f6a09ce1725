/** Leaves old garbage behind, and ends when that is given back. V8's own reducer of memory must be turned off. */
import { getHeapStatistics } from 'node:v8';
import { collectAfterBursts } from '../../cli/heap.js';
import { until } from './until.js';

const heapBytes = (): number => getHeapStatistics().total_heap_size;

collectAfterBursts(200);
const burst = Array.from({ length: 1_000_000 }, (_, at) => ({ at, twice: 2 * at }));
const largest = heapBytes();
// Some objects on each page stay.
const kept = burst.splice(0).filter(({ at }) => at % 1000 === 0);
await until('the heap has shrunk', () => heapBytes() < largest - 30_000_000);
process.stdout.write(String(kept.length));
