/** Faults of the aged stream's index. It is derived from the log, so any node may lose it at any time. */
import { existsSync, readdirSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type FaultContext, pick } from './fault-context.ts';

const CORRUPTED_FILES = 3;
/** A small store may need no merge. */
const MERGE_WAIT_MS = 30_000;

type Corruption = (path: string, share: number) => void;

const CORRUPTIONS: Readonly<Record<string, Corruption>> = {
  'bit flip': (path, share) => flipBit(path, (bytes) => Math.floor(share * bytes)),
  // A file's root block comes last, and every lookup reads it.
  'bit flip at the end': (path) => flipBit(path, (bytes) => bytes - 1),
  truncation: (path, share) => truncateSync(path, Math.floor(share * readFileSync(path).length)),
  deletion: (path) => rmSync(path),
};

export const INDEX_FAULTS: Readonly<Record<string, (scene: FaultContext) => Promise<object>>> = {
  /** Corrupts files of a stopped or a running node, which must then still return the whole history. */
  async 'corrupt-index'(scene) {
    const { cluster, victim, random, history } = scene;
    const isLive = random() < 0.5;
    if (!isLive) await victim.kill('SIGKILL');
    const corrupted = Array.from({ length: CORRUPTED_FILES }, () => corruptFile(scene)).flat();
    await cluster.start();
    await history?.verify([victim]);
    return { actor: victim.actor, isLive, ...(corrupted.length > 0 ? { corrupted } : { skipped: 'no index files' }) };
  },

  /** Deletes a node's index, and kills the node during a merge of the new runs. */
  async 'kill-in-merge'(scene) {
    const { cluster, victim, random, history } = scene;
    const folder = folderOf(scene);
    await victim.kill('SIGKILL');
    rmSync(folder, { recursive: true, force: true });
    victim.start();
    // Let the merge write some of its files first.
    const parts = 1 + Math.floor(random() * 3);
    const endMs = performance.now() + (history?.buildMs ?? 0) + MERGE_WAIT_MS;
    let before: readonly string[] | undefined;
    for (; performance.now() < endMs; await sleep(5)) {
      const names = namesIn(folder);
      before = mergeIn(names) === undefined ? undefined : (before ?? names);
      if (before !== undefined && names.filter((name) => !before?.includes(name)).length >= parts) break;
    }
    await victim.kill('SIGKILL');
    const interrupted = mergeIn(namesIn(folder));
    await cluster.start();
    await history?.verify([victim]);
    return { actor: victim.actor, ...(interrupted === undefined ? { skipped: 'no merge' } : { interrupted }) };
  },
};

function folderOf({ cluster, victim }: FaultContext): string {
  return join(cluster.dataDir, `node-${victim.actor}`, 'groups/1/index');
}

const namesIn = (folder: string): string[] => (existsSync(folder) ? readdirSync(folder).sort() : []);

/** Returns the temporary manifest of a run that replaces existing ones. A name starts with the run's log position. */
function mergeIn(names: readonly string[]): string | undefined {
  const starts = new Set(names.filter((name) => name.endsWith('.manifest')).map((name) => Number.parseInt(name, 10)));
  return names.find((name) => name.endsWith('.manifest.tmp') && starts.has(Number.parseInt(name, 10)));
}

function corruptFile(scene: FaultContext): string[] {
  const { random } = scene;
  const [kind, corrupt] = pick(random, Object.entries(CORRUPTIONS));
  const [fileDraw, share] = [random(), random()];
  const names = namesIn(folderOf(scene)).filter((name) => /\.(part|manifest)$/.test(name));
  const name = names[Math.floor(fileDraw * names.length)];
  if (name === undefined) return [];
  try {
    corrupt(join(folderOf(scene), name), share);
    return [`${name}: ${kind}`];
  } catch (error) {
    // A running node may have merged the file.
    if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return [];
    throw error;
  }
}

function flipBit(path: string, offsetIn: (bytes: number) => number): void {
  const content = readFileSync(path);
  if (content.length === 0) return;
  const offset = offsetIn(content.length);
  content.writeUInt8(content.readUInt8(offset) ^ 1, offset);
  writeFileSync(path, content, { flag: 'r+' });
}
