import type { TestContext } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { DirectoryStore } from '../../../src/object-store/directory-store.ts';
import { type ObjectStore, sortedByKey, unavailable } from '../../../src/object-store/store.ts';

type Objects = Map<string, Buffer>;

/** Replaces `file://` stores with one in memory, whose requests fail or get wrong replies at random. */
export class FaultyBucket {
  /** The shares of requests that fail, and of reads and listings that get a wrong reply. */
  rates = { failure: 0, wrongReply: 0 };
  /** The faults and changes so far, for the message of a failed test. */
  readonly trace: string[] = [];
  private readonly url: string;
  private readonly random: () => number;
  private readonly objects: Objects = new Map();
  private copy: Objects = new Map();
  /** The changes that were reported as failed, and have yet to take effect. */
  private readonly late: (() => void)[] = [];
  private readonly originals: Objects = new Map();
  private hasLost = false;

  constructor(context: TestContext, url: string, random: () => number) {
    this.url = url;
    this.random = random;
    const storeAt = (sought: string) => this.storeAt(sought);
    for (const name of ['put', 'get', 'list', 'folders', 'delete'] as const) {
      // `mock.method` would record a stack for each request.
      const original = DirectoryStore.prototype[name];
      context.after(() => Reflect.set(DirectoryStore.prototype, name, original));
      Reflect.set(DirectoryStore.prototype, name, async function (this: DirectoryStore, key: string, body: Buffer) {
        await setImmediate();
        Reflect.get(this, 'signal')?.throwIfAborted();
        return await storeAt(this.url)[name](key, body);
      });
    }
  }

  /** Returns the URL of a reliable copy of the current objects, which is valid until the next call. */
  snapshot(): string {
    this.copy = new Map(this.objects);
    return `${this.url}-copy`;
  }

  deliverLate(): void {
    for (const change of this.late.splice(0)) change();
  }

  /** `age` is the share of objects that are newer than the chosen one. */
  damage(kind: 'lose' | 'corrupt', age: number): void {
    const entry = [...this.objects].at(-1 - Math.floor(age * this.objects.size));
    if (entry === undefined || this.originals.has(entry[0])) return;
    const [key, body] = entry;
    this.trace.push(`${kind} ${key}`);
    this.originals.set(key, body);
    this.hasLost ||= kind === 'lose';
    if (kind === 'lose') this.objects.delete(key);
    else this.objects.set(key, this.flipped(body));
  }

  /** If all uploads were lost, `doctor` fails until the operator deletes the mark of the new start. */
  acknowledgeLoss(): void {
    for (const key of this.hasLost ? this.objects.keys() : []) if (key.includes('/restart-')) this.objects.delete(key);
  }

  /** Puts back copies of the damaged objects, as `doctor` advises. */
  putBack(): void {
    for (const [key, body] of this.originals) this.objects.set(key, body);
    this.originals.clear();
  }

  private storeAt(url: string): ObjectStore {
    const isLive = url === this.url;
    const objects = isLive ? this.objects : this.copy;
    const fails = (what: string) => isLive && this.happens(this.rates.failure, `fail ${what}`);
    const isWrong = (what: string): boolean => {
      if (fails(what)) throw unavailable('the bucket is unavailable');
      return isLive && this.happens(this.rates.wrongReply, `answer wrongly ${what}`);
    };
    const change = async (what: string, effect: () => unknown): Promise<void> => {
      const apply = (): void => {
        this.trace.push(what);
        effect();
      };
      if (!fails(what)) return apply();
      const outcome = this.random();
      if (outcome < 1 / 3) apply();
      else if (outcome < 2 / 3) this.late.push(apply);
      throw unavailable('the reply was lost');
    };
    const keysBelow = (prefix: string): string[] => {
      const keys = [...objects.keys()].filter((key) => key.startsWith(prefix));
      if (isWrong(`list ${prefix}`)) this.trace.push(`omit ${keys.splice(this.random() * keys.length, 1)}`);
      return keys;
    };
    return {
      url,
      put: (key, body) => change(`put ${key}`, () => objects.set(key, Buffer.from(body))),
      delete: (key) => change(`delete ${key}`, () => objects.delete(key)),
      get: async (key) => {
        const body = objects.get(key);
        if (!isWrong(`get ${key}`)) return body && Buffer.from(body);
        return body && this.random() < 0.5 ? this.flipped(body) : undefined;
      },
      list: async (prefix) =>
        sortedByKey(keysBelow(prefix).map((key) => ({ key, bytes: objects.get(key)?.length ?? 0 }))),
      folders: async (prefix) =>
        [...new Set(keysBelow(prefix).flatMap((key) => key.slice(prefix.length).split('/', 1)))].sort(),
    };
  }

  private happens(rate: number, what: string): boolean {
    return this.random() < rate && this.trace.push(what) > 0;
  }

  private flipped(body: Buffer): Buffer {
    const [copy, at] = [Buffer.from(body), Math.floor(this.random() * body.length)];
    copy.writeUInt8(copy.readUInt8(at) ^ 1, at);
    return copy;
  }
}
