/** Loaded with `node --require`: limits the writes to LevelDB to DISK_BYTES_PER_SECOND. */
const { setTimeout: sleep } = require('node:timers/promises');
const binding = require('classic-level/binding');

const bytesPerMs = Number(process.env.DISK_BYTES_PER_SECOND) / 1000;
let busyUntilMs = 0;

for (const name of ['db_put', 'batch_put']) {
  const put = binding[name];
  binding[name] = (context, key, value, ...rest) => {
    busyUntilMs = Math.max(busyUntilMs, performance.now()) + value.length / bytesPerMs;
    return put(context, key, value, ...rest);
  };
}

for (const name of ['db_put', 'batch_write']) {
  const write = binding[name];
  binding[name] = async (...args) => {
    await write(...args);
    await sleep(Math.max(0, busyUntilMs - performance.now()));
  };
}
