/** A stream with an index on in-memory files, whose reads can be counted. */
import { LIMITS, present } from '../../../src/base/index.ts';
import { packBody } from '../../../src/codecs/index.ts';
import type { NewEvent } from '../../../src/event/index.ts';
import { trackPromise } from '../../support/fakes/group-parts.ts';
import type { MemoryIndexFiles } from '../../support/fakes/memory-index-files.ts';
import { GROUP, TestCluster } from '../../support/fakes/test-cluster.ts';
import { leavesOf } from '../../support/index-leaves.ts';

const data = Buffer.alloc(20);
export const ACCOUNTS = 2000;
export const aggregate = (number: number) => ({ globs: [`/accounts/${number}`, `/accounts/${number}/**`] });
export const deposit = (at: number): NewEvent => ({ namespace: `/accounts/${at % ACCOUNTS}/deposited`, data });

/**
 * Creates one node whose events are stored 100 per record and are not cached. The event at position 0 has counter 1.
 */
export async function filled(eventAt = deposit, segmentBytes = 64 * 1024, count = 10_000) {
  const cluster = new TestCluster({ founders: [1], cacheBytes: 1, segmentBytes });
  await cluster.elect(1);
  const stream = cluster.stream(1);
  await append(cluster, eventAt, count);
  await cluster.advance(LIMITS.indexTickMs);
  const { storage, streams } = cluster.node(1);
  return { cluster, stream, storage, streams, files: storage.indexFiles(GROUP) };
}

export function namesIn({ files }: MemoryIndexFiles, extension: string): string[] {
  return [...files.keys()].filter((name) => name.endsWith(extension));
}

/** The names of the files that hold a text, also in compressed blocks. */
export async function filesWith(text: string, { files }: MemoryIndexFiles): Promise<string[]> {
  const contentOf = (name: string) => present(files.get(name), name).content;
  const found: string[] = [];
  for (const name of files.keys()) {
    const contents = [name, contentOf(name), ...(await leavesOf(name, [...files.keys()], contentOf))];
    if (contents.some((content) => content.includes(text))) found.push(name);
  }
  return found;
}

export async function finished<Result>(cluster: TestCluster, call: Promise<Result>): Promise<Result> {
  let isDone = false;
  void Promise.allSettled([call]).then(() => {
    isDone = true;
  });
  await cluster.advanceUntil('the call ends', 5000, () => isDone);
  return await call;
}

export async function append(cluster: TestCluster, eventAt: typeof deposit, count: number): Promise<void> {
  for (let first = 0; first < count; first += 100) {
    trackPromise(cluster.stream(1).submit(packBody(Array.from({ length: 100 }, (_, at) => eventAt(first + at)))));
    await cluster.propagateCommit();
  }
}

export function sizeOf({ files }: MemoryIndexFiles): number {
  return [...files.values()].reduce((sum, { content }) => sum + content.length, 0);
}
