/**
 * A preload that counts the work of a process's main thread, whatever release it runs. $BENCH_COUNTS selects `bytes` or
 * `calls`. SIGUSR2 starts counting, and the next one ends it. Each signal is answered in $BENCH_COUNTS_DIRECTORY/PID.
 */
const { renameSync, writeFileSync } = require('node:fs');
const { Session } = require('node:inspector');
const { promiseHooks } = require('node:v8');
const { isMainThread } = require('node:worker_threads');

/** @typedef {import('./counter.ts').Site} Site */
/** @typedef {{ start(): void, stop(): import('./counter.ts').Report }} Meter */

/** A run of a thousand requests gets thousands of samples, so the sampling error is about 1%. */
const SAMPLING_INTERVAL_BYTES = 8192;

/**
 * A session in the inspected thread answers before `post` returns.
 * @template Result
 * @param {Session} session
 * @param {string} method
 * @returns {Result}
 */
function ask(session, method, params = {}) {
  /** @type {unknown} */
  let answer;
  session.post(method, params, (error, result) => {
    answer = error ?? result;
  });
  if (answer instanceof Error) throw answer;
  return /** @type {Result} */ (answer);
}

/**
 * A built-in function has no script, so its allocations count for its caller.
 * @param {import('node:inspector').HeapProfiler.SamplingHeapProfileNode} node
 * @param {Omit<Site, 'amount'>} caller
 * @returns {Site[]}
 */
function allocationsIn({ callFrame, selfSize, children }, caller) {
  const { url, functionName: name, lineNumber: line } = callFrame;
  if (url === 'node:inspector') return [];
  const place = url === '' ? caller : { url, name, line };
  return [{ ...place, amount: selfSize }, ...children.flatMap((child) => allocationsIn(child, place))];
}

/**
 * Samples the JavaScript heap, including objects that have been collected. The contents of buffers are not on it.
 * @param {Session} session
 * @returns {Meter}
 */
function byteMeter(session) {
  const options = {
    samplingInterval: SAMPLING_INTERVAL_BYTES,
    includeObjectsCollectedByMajorGC: true,
    includeObjectsCollectedByMinorGC: true,
  };
  return {
    start: () => ask(session, 'HeapProfiler.startSampling', options),
    stop() {
      /** @type {import('node:inspector').HeapProfiler.StopSamplingReturnType} */
      const { profile } = ask(session, 'HeapProfiler.stopSampling');
      return { sites: allocationsIn(profile.head, { url: '', name: 'native code' }), promises: 0 };
    },
  };
}

/**
 * Coverage counts the calls of every JavaScript function, but only if it starts before they are compiled.
 * @param {Session} session
 * @returns {Meter}
 */
function callMeter(session) {
  ask(session, 'Profiler.enable');
  ask(session, 'Profiler.startPreciseCoverage', { callCount: true });
  /** @returns {import('node:inspector').Profiler.TakePreciseCoverageReturnType} */
  const takeAndReset = () => ask(session, 'Profiler.takePreciseCoverage');
  let promises = 0;
  /** @type {Function | undefined} */
  let removeHook;
  return {
    start() {
      takeAndReset();
      promises = 0;
      removeHook = promiseHooks.onInit(() => promises++);
    },
    stop() {
      removeHook?.();
      const scripts = takeAndReset().result.filter(({ url }) => !url.endsWith('/count-work.cjs'));
      const sites = scripts.flatMap(({ url, functions }) =>
        functions.map(({ functionName: name, ranges: [whole] }) => ({
          url,
          name,
          offset: whole?.startOffset ?? 0,
          amount: whole?.count ?? 0,
        })),
      );
      return { sites, promises };
    },
  };
}

if (isMainThread) {
  const session = new Session();
  session.connect();
  const meter = process.env.BENCH_COUNTS === 'calls' ? callMeter(session) : byteMeter(session);
  const file = `${process.env.BENCH_COUNTS_DIRECTORY}/${process.pid}`;
  let isCounting = false;
  process.on('SIGUSR2', () => {
    const report = isCounting ? meter.stop() : meter.start();
    isCounting = !isCounting;
    writeFileSync(`${file}.tmp`, JSON.stringify(report ?? {}));
    renameSync(`${file}.tmp`, file);
  });
}
