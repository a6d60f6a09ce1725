// `npm run news`: starts a three-node cluster, the publisher and the reader.
import { fork } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { onParentGone } from '../../scripts/parent.ts';
import { startPublisher } from './publisher/app.mjs';
import { startReader } from './reader/app.mjs';

/** @type {(path: string) => { type: 'string', default: string }} */
const pathOption = (path) => ({ type: 'string', default: fileURLToPath(new URL(path, import.meta.url)) });
const { values } = parseArgs({
  options: {
    publisher: pathOption('publisher/config.json'),
    reader: pathOption('reader/config.json'),
    'data-dir': pathOption('../../.flotilla/news'),
  },
});
const publisher = JSON.parse(readFileSync(values.publisher, 'utf8'));
const reader = JSON.parse(readFileSync(values.reader, 'utf8'));
const firstPort = publisher.flotilla.hosts[0].split(':').at(-1);

// A forked `flotilla dev` stops the cluster when its parent disconnects or exits.
const cluster = fork(
  fileURLToPath(new URL('../../cli/flotilla.cjs', import.meta.url)),
  ['dev', '--data-dir', values['data-dir'], '--port-base', firstPort],
  { stdio: ['ignore', 'pipe', 'inherit', 'ipc'], execArgv: [] },
);
const stop = () => cluster.connected && cluster.disconnect();
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, stop);
if (process.env.npm_lifecycle_event !== undefined) onParentGone(stop);
// The applications have no state to save.
cluster.on('exit', (code) => process.exit(process.exitCode ?? code ?? 1));

await new Promise((ready) => {
  const input = /** @type {import('node:stream').Readable} */ (cluster.stdout);
  createInterface({ input }).on('line', (line) => {
    console.log(line);
    if (line.startsWith('The cluster is ready')) ready(undefined);
  });
});
try {
  console.log(`\nPublisher: ${await startPublisher(publisher)}`);
  console.log(`Reader:    ${await startReader(reader)}`);
} catch (error) {
  console.error(`error: ${error instanceof Error ? error.message : error}`);
  process.exitCode = 1;
  stop();
}
