/** Preloaded into a node: `statfs` reports the size of the sparse file FREE_SPACE_FILE as the free space. */
const fs = require('node:fs/promises');
const { syncBuiltinESMExports } = require('node:module');

const { statfs } = fs;
Object.assign(fs, {
  /** @param {string} path */
  async statfs(path) {
    const [space, { size }] = await Promise.all([statfs(path), fs.stat(String(process.env.FREE_SPACE_FILE))]);
    return Object.assign(space, { bavail: Math.floor(size / space.bsize) });
  },
});
syncBuiltinESMExports();
