import { createHash } from 'node:crypto';
import type { FlotillaClient } from '../../src/client/index.ts';
import type { Shop } from './shop.ts';

/**
 * Describes an aged store's events up to an id, each line with a filter, a count and a checksum. The first line covers
 * the whole log, and the others come from the index.
 */
export async function digestsOf(client: FlotillaClient, shop: Shop, endAt: string | undefined): Promise<string[]> {
  const tags = [shop.sampleTag, 'currency:EUR', ...shop.erasedTags];
  const digests: string[] = [];
  for (const filter of [{}, { glob: '/orders/*/refunded' }, ...tags.map((tag) => ({ tags: [tag] }))]) {
    const hash = createHash('sha256');
    let count = 0;
    for await (const events of client.readBatches({ ...filter, endAt })) {
      count += events.length;
      for (const event of events) {
        const { id, timestampMs, namespace, type, metadata } = event;
        hash.update(JSON.stringify([id, timestampMs, namespace, type, event.tags, [...metadata], event.text()]));
      }
    }
    digests.push(`${JSON.stringify(filter)} ${count} ${hash.digest('hex')}`);
  }
  return digests;
}
