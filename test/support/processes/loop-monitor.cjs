/**
 * Preloaded into every test node with `node --require`. Reports slow event loop iterations to the test over IPC. It
 * measures the main thread's CPU time, so a busy machine does not inflate the result. Garbage collection time is
 * reported separately.
 */
const { openSync, readSync } = require('node:fs');
const { PerformanceObserver } = require('node:perf_hooks');
const { isMainThread } = require('node:worker_threads');

const LOOK_MS = 25;
const LONG_MS = 15;

/** Returns a function that reads the main thread's CPU time in ms, or the whole process's if that is unavailable. */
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
    // Subtract the timer interval, during which other iterations may have used the CPU.
    const heldMs = now - before - LOOK_MS;
    const began = lookedMs;
    [lookedMs, before] = [nowMs, now];
    if (heldMs < LONG_MS) {
      collections = [];
      return;
    }
    // The GC entries for this iteration are only delivered after it.
    setTimeout(() => {
      const within = collections.filter(({ startTime }) => startTime >= began && startTime < nowMs);
      const collectorMs = within.reduce((sum, { duration }) => sum + duration, 0);
      if (process.connected) process.send({ heldMs: Math.max(0, heldMs - collectorMs), collectorMs, atMs: nowMs });
    }, 1).unref();
  }, LOOK_MS).unref();
}

if (isMainThread) watch();
