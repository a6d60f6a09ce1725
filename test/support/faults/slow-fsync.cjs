/** Preloaded into a node: while the file SLOW_FSYNC_WHILE exists, `FileHandle.sync` takes 100 ms longer. */
const { existsSync } = require('node:fs');
const { open } = require('node:fs/promises');
const { setTimeout: sleep } = require('node:timers/promises');

void open(__filename).then((file) => {
  const prototype = Object.getPrototypeOf(file);
  const { sync } = prototype;
  prototype.sync = async function slowSync() {
    await sync.call(this);
    if (existsSync(process.env.SLOW_FSYNC_WHILE)) await sleep(100);
  };
  return file.close();
});
