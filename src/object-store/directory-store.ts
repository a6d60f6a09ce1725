import { randomUUID } from 'node:crypto';
import type { Dirent } from 'node:fs';
import { mkdir, readdir, readFile, stat, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { FlotillaError, messageOf } from '../base/index.ts';
import { outsideFiles } from '../blocking-io/index.ts';
import { removePath, renamePath, syncDirectory, unlessCode } from '../platform/index.ts';
import {
  checkedKey,
  checkedPrefix,
  isKey,
  type ObjectInfo,
  type ObjectStore,
  sortedByKey,
  unavailable,
} from './store.ts';

const PARTIAL = '.flotilla-partial-';
/** A younger partial file may belong to another writer. */
const ABANDONED_MS = 10 * 60_000;

/** Stores each object as a file. Several processes may use the directory at once. */
export class DirectoryStore implements ObjectStore {
  readonly url: string;
  private readonly root: string;
  private readonly signal: AbortSignal | undefined;
  private nextSweepMs = 0;

  constructor(root: string, signal?: AbortSignal) {
    this.url = pathToFileURL(root).href;
    this.root = root;
    this.signal = signal;
  }

  put(key: string, body: Buffer): Promise<void> {
    return this.attempt('write to', async () => {
      const path = join(this.root, checkedKey(key));
      await this.createDirectory(dirname(path));
      await this.sweep();
      const partial = join(this.root, PARTIAL + randomUUID());
      try {
        await this.call(() => writeFile(partial, body, { mode: 0o600, flush: true }));
        await this.call(() => {
          this.signal?.throwIfAborted();
          return renamePath(partial, path);
        });
      } catch (error) {
        await this.call(() => removePath(partial));
        throw error;
      }
      await this.call(() => syncDirectory(dirname(path)));
    });
  }

  get(key: string): Promise<Buffer | undefined> {
    return this.attempt('read', () => this.unlessMissing(() => readFile(join(this.root, checkedKey(key)))));
  }

  list(prefix: string): Promise<ObjectInfo[]> {
    return this.attempt('list', async () => sortedByKey(await Array.fromAsync(this.walk(checkedPrefix(prefix)))));
  }

  folders(prefix: string): Promise<string[]> {
    return this.attempt('list', async () => {
      const parent = checkedPrefix(prefix);
      const names: string[] = [];
      for (const entry of await this.entries(parent))
        if (entry.isDirectory() && !(await this.walk(`${parent}${entry.name}/`).next()).done) names.push(entry.name);
      return names.sort();
    });
  }

  delete(key: string): Promise<void> {
    return this.attempt('delete from', async () => {
      const path = join(this.root, checkedKey(key));
      await this.call(() => removePath(path));
      await this.sweep();
      await this.unlessMissing(() => syncDirectory(dirname(path)));
    });
  }

  private async *walk(prefix: string): AsyncGenerator<ObjectInfo> {
    for (const { name } of await this.entries(prefix)) {
      const key = prefix + name;
      const status = await this.unlessMissing(() => stat(join(this.root, key)));
      if (status?.isDirectory()) yield* this.walk(`${key}/`);
      else if (status?.isFile()) yield { key, bytes: status.size };
    }
  }

  private async entries(prefix: string): Promise<Dirent[]> {
    const entries = await this.unlessMissing(() => readdir(join(this.root, prefix), { withFileTypes: true }));
    return entries?.filter(({ name }) => isKey(name)) ?? [];
  }

  /** Deletes the partial files that a crash left behind, because they may hold events that are erased later. */
  private async sweep(): Promise<void> {
    if (performance.now() < this.nextSweepMs) return;
    this.nextSweepMs = performance.now() + ABANDONED_MS;
    for (const name of (await this.unlessMissing(() => readdir(this.root))) ?? []) {
      const path = join(this.root, name);
      const status = name.startsWith(PARTIAL) ? await this.unlessMissing(() => stat(path)) : undefined;
      if (status !== undefined && Date.now() - status.mtimeMs > ABANDONED_MS) await this.call(() => removePath(path));
    }
  }

  private async attempt<Result>(action: string, run: () => Promise<Result>): Promise<Result> {
    try {
      this.signal?.throwIfAborted();
      return await run();
    } catch (error) {
      this.signal?.throwIfAborted();
      if (error instanceof FlotillaError) throw error;
      const remedy = 'check that the directory is mounted, accessible to this user and not full';
      throw unavailable(`cannot ${action} ${this.url}: ${messageOf(error)}; ${remedy}`, error);
    }
  }

  /** Creates a directory and its parents durably. */
  private async createDirectory(path: string): Promise<void> {
    const parent = dirname(path);
    if (parent === path || (await this.unlessMissing(() => stat(path))) !== undefined) return;
    await this.createDirectory(parent);
    await this.call(() => unlessCode(mkdir(path, { mode: 0o700 }), ['EEXIST']));
    await this.call(() => syncDirectory(parent));
  }

  private unlessMissing<Result>(operation: () => Promise<Result>): Promise<Result | undefined> {
    return unlessCode(this.call(operation));
  }

  /** Every file operation goes through here, because a mount can hang. A slow one waits, and never times out. */
  private call<Result>(operation: () => Promise<Result>): Promise<Result> {
    return outsideFiles.run(this.url, operation);
  }
}
