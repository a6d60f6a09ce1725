// `npm run agent`: starts a three-node cluster, a worker and the web server.
import { fork } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { FlotillaClient } from 'flotilla/client';
import { runWithCluster } from '../shared/cluster.mjs';
import { serveChat } from './site.mjs';

const WORKER_RESTART_MS = 1000;

const { values } = parseArgs({
  options: {
    port: { type: 'string', default: '8080' },
    'port-base': { type: 'string', default: '3000' },
    'data-dir': { type: 'string', default: fileURLToPath(new URL('../../.flotilla/agent', import.meta.url)) },
  },
});
const hosts = [0, 1, 2].map((index) => `127.0.0.1:${Number(values['port-base']) + index}`);

function startWorker() {
  fork(new URL('worker.mjs', import.meta.url), hosts).on('exit', (_, signal) => {
    // Ctrl-C reaches every process of the terminal.
    if (signal !== 'SIGINT') setTimeout(startWorker, WORKER_RESTART_MS);
  });
}

await runWithCluster({ dataDir: values['data-dir'], firstPort: values['port-base'] }, async () => {
  const client = new FlotillaClient({ hosts });
  console.log(`\nChat: ${await serveChat(client, Number(values.port))}/`);
  startWorker();
});
