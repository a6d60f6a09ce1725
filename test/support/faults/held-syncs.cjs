/** Preloaded into a node with `node --require`. Delays the completion of synced LevelDB writes by HELD_SYNCS_MS. */
const { setTimeout: sleep } = require('node:timers/promises');
const binding = require('classic-level/binding');

const heldMs = Number(process.env.HELD_SYNCS_MS);
if (!(heldMs > 0)) throw new Error('HELD_SYNCS_MS must be a number of milliseconds');

for (const name of ['db_put', 'batch_write']) {
  const write = binding[name];
  binding[name] = async (...args) => {
    const result = await write(...args);
    // Timers may fire a millisecond early.
    if (args.at(-1)?.sync === true) await sleep(heldMs + 1);
    return result;
  };
}
