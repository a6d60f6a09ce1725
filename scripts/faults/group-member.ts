/** A member of the group `work` in a process of its own: answers each event with one. Its arguments: all nodes. */
import { FlotillaClient } from '../../src/client/index.js';

const CONCURRENCY = 256;

const client = new FlotillaClient({ hosts: process.argv.slice(2) });
process.on('disconnect', () => process.exit());
await client
  .group('work')
  .run(async (delivery) => void (await delivery.respond([{ namespace: '/results', data: delivery.event.data }])), {
    concurrency: CONCURRENCY,
  });
