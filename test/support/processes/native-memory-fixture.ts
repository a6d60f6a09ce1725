/** Frees buffers between others that stay allocated, and exits once the process has released their memory. */
import { releaseFreedMemory } from '../../../cli/server/native-memory.ts';
import { collectGarbage } from '../../../src/platform/index.ts';
import { until } from '../until.ts';

const [bytes = 0, count = 0] = process.argv.slice(2).map(Number);

await releaseFreedMemory();
// By default, glibc stops mapping blocks separately once a larger one has been freed.
Buffer.allocUnsafeSlow(2 * bytes);
collectGarbage();
const buffers = Array.from({ length: count }, () => Buffer.allocUnsafeSlow(bytes).fill(1));
const largest = process.memoryUsage.rss();
const kept = buffers.splice(0).filter((_, at) => at % 8 === 7);
await until('the memory is released', () => {
  collectGarbage();
  return process.memoryUsage.rss() < largest - (bytes * count) / 2;
});
process.stdout.write(String(kept.length));
