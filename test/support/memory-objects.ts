import type { ObjectInfo, ObjectStore } from '../../src/object-store/index.ts';

type Hook = (operation: Exclude<keyof ObjectStore, 'url'>, key: string) => void | Promise<void>;

/** An object store in memory. Throw in `before` to lose a request, or in `after` to lose its response. */
export class MemoryObjects implements ObjectStore {
  readonly url = 'memory://backup';
  readonly objects = new Map<string, Buffer>();
  before: Hook | undefined;
  after: Hook | undefined;

  put(key: string, body: Buffer): Promise<void> {
    return this.run('put', key, () => {
      this.objects.set(key, Buffer.from(body));
    });
  }

  get(key: string): Promise<Buffer | undefined> {
    return this.run('get', key, () => {
      const body = this.objects.get(key);
      return body && Buffer.from(body);
    });
  }

  list(prefix: string): Promise<ObjectInfo[]> {
    return this.run('list', prefix, () =>
      this.keys(prefix).map((key) => ({
        key,
        bytes: this.objects.get(key)?.byteLength ?? 0,
      })),
    );
  }

  folders(prefix: string): Promise<string[]> {
    const folderOf = (key: string): string[] => key.slice(prefix.length).split('/').slice(0, -1).slice(0, 1);
    return this.run('folders', prefix, () => [...new Set(this.keys(prefix).flatMap(folderOf))].sort());
  }

  delete(key: string): Promise<void> {
    return this.run('delete', key, () => {
      this.objects.delete(key);
    });
  }

  private keys(prefix: string): string[] {
    return [...this.objects.keys()].filter((key) => key.startsWith(prefix)).sort();
  }

  private async run<Result>(operation: Parameters<Hook>[0], key: string, apply: () => Result): Promise<Result> {
    await Promise.resolve(this.before?.(operation, key));
    const result = apply();
    await Promise.resolve(this.after?.(operation, key));
    return result;
  }
}
