import assert from 'node:assert/strict';
import { cpSync, readdirSync, rmSync, statSync } from 'node:fs';
import { join, sep } from 'node:path';
import type { TestContext } from 'node:test';
import type { FlotillaClient } from '../../src/client/index.ts';
import { systemCodeOf } from '../../src/storage/disk/index.ts';
import { scratchDirectory } from '../storage/fixture.ts';
import { until } from '../support/until.ts';
import { linesOf, runNode } from './rescue-fixture.ts';

/** The streams of Raft groups 2 to 7. */
export const STREAMS = ['a', 'b', 'c', 'd', 'e', 'f'];

interface Clients {
  client(options?: { readonly stream: string }): FlotillaClient;
}

/** Does what `rm -r GLOB` does in a folder. */
export function removeGlob(folder: string, glob: string): void {
  const pattern = new RegExp(`^${glob.replaceAll('.', '\\.').replaceAll('*', '[^/]*')}$`);
  const paths = readdirSync(folder, { recursive: true, encoding: 'utf8' });
  const matches = paths.filter((path) => pattern.test(path.replaceAll(sep, '/')));
  assert.ok(matches.length > 0, `nothing matches ${glob}`);
  for (const path of matches) rmSync(join(folder, path), { recursive: true, force: true });
}

export function eventsOf(node: Clients): Promise<string[][]> {
  return Promise.all(STREAMS.map((stream) => linesOf(node.client({ stream }))));
}

/** Fills the streams, and returns what a crash leaves of `dataDir` while node 1 has events only in its journal. */
export async function crashImage(t: TestContext, node: Clients, dataDir: string): Promise<string> {
  for (const stream of STREAMS) await node.client().createStream(stream);
  const clients = STREAMS.map((stream) => node.client({ stream }));
  const image = await scratchDirectory(t);
  await until('the journal is in use', async () => {
    await Promise.all(clients.map((client) => client.produce({ namespace: '/a', data: 'paid' })));
    const journal = statSync(join(dataDir, 'node-1/groups/journal'), { throwIfNoEntry: false });
    return journal !== undefined && journal.size > 0 && copyFirstNode(dataDir, image);
  });
  return image;
}

/** Blocks the node, which runs in this process, while it copies. Returns false if a pending rename interfered. */
export function copyFirstNode(dataDir: string, target: string): boolean {
  rmSync(join(target, 'node-1'), { recursive: true, force: true });
  try {
    cpSync(join(dataDir, 'node-1'), join(target, 'node-1'), { recursive: true });
    return true;
  } catch (error) {
    if (systemCodeOf(error) === 'ENOENT') return false;
    throw error;
  }
}

export async function crashedNode(t: TestContext): Promise<{ image: string; events: string[][] }> {
  const dataDir = await scratchDirectory(t);
  const node = await runNode(t, dataDir);
  const crashed = { image: await crashImage(t, node, dataDir), events: await eventsOf(node) };
  await node.stop();
  return crashed;
}
