/**
 * A consumer process for the consumer group `work`, which responds to each event with one event. Its arguments are the
 * node addresses.
 */
import { FlotillaClient } from '../../src/client/index.ts';

const CONCURRENCY = 256;

const client = new FlotillaClient({ hosts: process.argv.slice(2) });
process.on('disconnect', () => process.exit());
await client
  .group('work')
  .run(async (delivery) => void (await delivery.respond([{ namespace: '/results', data: delivery.event.data }])), {
    concurrency: CONCURRENCY,
  });
