/**
 * Preloaded into a node with `node --require`. Once the file CRASH_TRIGGER exists, kills the process at the
 * CRASH_STEP-th step. The steps are the moments before and after each rename in a replica, and after each removal.
 */
const fs = require('node:fs');
const { syncBuiltinESMExports } = require('node:module');
const { sep } = require('node:path');

let stepsLeft = Number(process.env.CRASH_STEP);
if (!(stepsLeft > 0)) throw new Error('CRASH_STEP must be a positive number');

function step(path) {
  if (!String(path).includes(`${sep}groups${sep}`) || !fs.existsSync(process.env.CRASH_TRIGGER)) return;
  if (--stepsLeft === 0) process.kill(process.pid, 'SIGKILL');
}

for (const name of ['rename', 'rm']) {
  const change = fs.promises[name];
  fs.promises[name] = async (path, ...rest) => {
    const exists = fs.existsSync(path);
    if (exists && name === 'rename') step(path);
    await change(path, ...rest);
    if (exists) step(path);
  };
}
syncBuiltinESMExports();
