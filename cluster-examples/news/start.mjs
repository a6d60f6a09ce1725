// `npm run news`: starts a three-node cluster, the publisher and the reader.
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { main as runCluster } from '../three-nodes/start.mjs';
import { startPublisher } from './publisher/app.mjs';
import { startReader } from './reader/app.mjs';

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

await runCluster(['--data-dir', values['data-dir'], '--port-base', firstPort], async () => {
  console.log(`\nPublisher: ${await startPublisher(publisher)}`);
  console.log(`Reader:    ${await startReader(reader)}`);
});
// The cluster has stopped, and the applications have no state to save.
process.exit();
