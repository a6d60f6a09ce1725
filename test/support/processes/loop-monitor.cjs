/**
 * Loaded into every node of a test before its own code (`node --require`): tells the test by the IPC channel of each
 * turn of the event loop in which the main thread was at work for long. Counted is its processor time: a busy machine
 * makes no turn longer. The garbage collector's is told apart.
 */
const { openSync, readSync } = require('node:fs');
const { PerformanceObserver } = require('node:perf_hooks');
const { isMainThread } = require('node:worker_threads');

const LOOK_MS = 25;
const LONG_MS = 15;

/** What the system counts for the main thread alone; where it does not, what it counts for the process. */
function processorTime() {
  let file;
  try {
    file = openSync(`/proc/self/task/${process.pid}/schedstat`, 'r');
  } catch {
    return () => (process.cpuUsage().user + process.cpuUsage().system) / 1000;
  }
  const text = Buffer.alloc(64);
  return () => Number.parseInt(text.toString('latin1', 0, readSync(file, text, 0, text.length, 0)), 10) / 1e6;
}

function watch() {
  const processorMs = processorTime();
  let collections = [];
  let lookedMs = performance.now();
  let before = processorMs();
  new PerformanceObserver((list) => collections.push(...list.getEntries())).observe({ entryTypes: ['gc'] });
  setInterval(() => {
    const [nowMs, now] = [performance.now(), processorMs()];
    // Until the timer was due other turns may have been at work.
    const heldMs = now - before - LOOK_MS;
    const began = lookedMs;
    [lookedMs, before] = [nowMs, now];
    if (heldMs < LONG_MS) {
      collections = [];
      return;
    }
    // The collections of this turn are told after it.
    setTimeout(() => {
      const within = collections.filter(({ startTime }) => startTime >= began && startTime < nowMs);
      const collectorMs = within.reduce((sum, { duration }) => sum + duration, 0);
      if (process.connected) process.send({ heldMs: Math.max(0, heldMs - collectorMs), collectorMs, atMs: nowMs });
    }, 1).unref();
  }, LOOK_MS).unref();
}

if (isMainThread) watch();
