import { readBatch, type StoredBatch } from '../../../src/event/index.ts';
import { readRequest } from '../fakes/read-request.ts';
import type { ClusterNode } from '../processes/cluster-node.ts';

/** The encoded batches that a node sends to the current client. */
export async function batchesFrom(node: ClusterNode, stream = ''): Promise<StoredBatch[]> {
  const client = node.connect();
  const batches: StoredBatch[] = [];
  try {
    for await (const { content } of client.serverStream('read', readRequest({ stream, packed: true })))
      if (content?.$case === 'batches')
        batches.push(...content.value.batches.flatMap((bytes) => readBatch(bytes, 0) ?? []));
    return batches;
  } finally {
    client.close();
  }
}
