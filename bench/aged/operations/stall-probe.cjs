/** Preloaded into a node. Once the node listens, appends each stall of its event loop to the file in STALL_FILE. */
const { appendFileSync, openSync, readSync } = require('node:fs');
const { isMainThread } = require('node:worker_threads');

const SAMPLE_MS = 25;

/** @param {string} path */
function watch(path) {
  const [file, text] = [openSync(`/proc/self/task/${process.pid}/schedstat`, 'r'), Buffer.alloc(64)];
  let [sampledMs, usedMs, isListening] = [0, 0, false];
  setInterval(() => {
    const nowMs = performance.now();
    const totalMs = Number.parseInt(text.toString('latin1', 0, readSync(file, text, 0, text.length, 0)), 10) / 1e6;
    // The main thread's CPU time caps a stall, so that waiting for a CPU does not count.
    const stallMs = Math.round(Math.min(nowMs - sampledMs - SAMPLE_MS, totalMs - usedMs));
    if (isListening && stallMs >= SAMPLE_MS)
      appendFileSync(path, `${new Date().toISOString()} ${stallMs} ms in process ${process.pid}\n`);
    isListening ||= process.getActiveResourcesInfo().includes('TCPServerWrap');
    [sampledMs, usedMs] = [nowMs, totalMs];
  }, SAMPLE_MS).unref();
}

if (isMainThread && process.env.STALL_FILE) watch(process.env.STALL_FILE);
