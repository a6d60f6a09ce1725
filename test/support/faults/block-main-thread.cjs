/**
 * Preloaded into a node with `node --require`. On SIGUSR2, blocks the main thread in the way that BLOCK_THREAD names.
 * All modes block forever except `briefly`, which prints a line and then spins for one second of CPU time.
 */
const { pbkdf2Sync } = require('node:crypto');
const { writeSync } = require('node:fs');

const WAYS = {
  JavaScript: function loopForEver() {
    for (let turn = 0; ; turn++) if (turn < 0) return;
  },
  promises: function turnMicrotasksForEver() {
    void Promise.resolve().then(turnMicrotasksForEver);
  },
  waiting: () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0),
  // V8 can interrupt JavaScript, but not native library code.
  native: () => pbkdf2Sync('', '', 2 ** 31 - 1, 64, 'sha512'),
  briefly: () => {
    writeSync(1, 'stands still\n');
    const begin = process.cpuUsage();
    const takenMs = () => (process.cpuUsage(begin).user + process.cpuUsage(begin).system) / 1000;
    while (takenMs() < 1000);
  },
};

process.on('SIGUSR2', WAYS[process.env.BLOCK_THREAD]);
