import { createTestCluster, type TestCluster, type TestClusterOptions } from '../../src/testing/index.js';

/** Wraps a test body and passes it a new in-memory cluster. */
export function withTestCluster(
  options: TestClusterOptions,
  body: (cluster: TestCluster) => Promise<void>,
): () => Promise<void> {
  return async () => {
    await using cluster = await createTestCluster(options);
    await body(cluster);
  };
}

export async function textsOf(events: AsyncIterable<{ text(): string }>): Promise<string[]> {
  const texts: string[] = [];
  for await (const event of events) texts.push(event.text());
  return texts;
}
