// The worker is a separate process, so that you can kill it.
import { FlotillaClient } from 'flotilla/client';
import { agent, converse } from './agent.mjs';

// Its runs are stored in the cluster, so it can exit as soon as its parent does.
process.on('disconnect', () => process.exit());
if (process.connected === false) process.exit();

const client = new FlotillaClient({ hosts: process.argv.slice(2) });
console.log(`The worker is ready (process ${process.pid})`);
await client.task(agent).work(converse);
