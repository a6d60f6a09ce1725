// `npm run news`: starts a three-node cluster, the publisher and the reader.
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { runWithCluster } from '../shared/cluster.mjs';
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

await runWithCluster({ dataDir: values['data-dir'], firstPort }, async () => {
  console.log(`\nPublisher: ${await startPublisher(publisher)}`);
  console.log(`Reader:    ${await startReader(reader)}`);
});
