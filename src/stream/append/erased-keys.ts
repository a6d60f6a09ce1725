import { crc32 } from 'node:zlib';
import { LIMITS, type LogIndex, type Term } from '../../base/index.ts';
import { type Event, NAME_END, type NamespaceFilter, type Query } from '../../event/index.ts';

type KeyKind = 'name' | 'parent' | 'type' | 'tag';

/** The hash is short, so that it does not identify an erased name. A collision only causes a reload. */
function hashOf(kind: KeyKind, text: string): number {
  return crc32(`${kind} ${text}`) >>> 8;
}

/** Adds the hashes under which a query can find an event. Stops once {@link ErasedKeys} could not hold them. */
export function addKeysOf({ namespace, type = '', tags = [] }: Event, keys: Set<number>): void {
  if (keys.size > LIMITS.erasedKeys) return;
  keys.add(hashOf('name', namespace)).add(hashOf('type', type)).add(hashOf('parent', ''));
  for (let at = namespace.indexOf('/'); at !== -1; at = namespace.indexOf('/', at + 1))
    keys.add(hashOf('parent', namespace.slice(0, at + 1)));
  for (const tag of tags) keys.add(hashOf('tag', tag));
}

/** Summarizes what a leader has erased in its term, so that conditions on other events stay valid. */
export class ErasedKeys {
  /** For each hash, the last erasure generation in which one of its erased events was readable. */
  private readonly generations = new Map<number, number>();
  private term: Term | undefined;
  /** All erasures since this generation are known. */
  private since = 0;

  /** Call this before proposing an erasure record. `previous` is the stream's `revisionIndex`. */
  add(term: Term, previous: LogIndex, keys: ReadonlySet<number>): void {
    const generation = previous + 1;
    const isFull = this.generations.size + keys.size > LIMITS.erasedKeys;
    if (term !== this.term || isFull) {
      this.generations.clear();
      this.term = term;
      this.since = isFull ? generation + 1 : generation;
    }
    if (!isFull) for (const key of keys) this.generations.set(key, generation);
  }

  /** False proves that no event of the query was erased after a read in this generation. */
  mayAffect(term: Term, generation: number, { namespaces, items }: Query): boolean {
    if (term !== this.term || generation < this.since) return true;
    const has = (kind: KeyKind, text: string): boolean => (this.generations.get(hashOf(kind, text)) ?? 0) >= generation;
    const hasPrefix = (prefix: string): boolean =>
      prefix.endsWith(NAME_END)
        ? has('name', prefix.slice(0, -1))
        : has('parent', prefix.slice(0, prefix.lastIndexOf('/') + 1));
    const hasNamespace = ({ names, prefixes }: NamespaceFilter): boolean =>
      names?.some((name) => has('name', name)) ?? prefixes.some(hasPrefix);
    const hasItem = items?.some(
      (item) =>
        hasNamespace(item.namespaces) &&
        item.tags.every((tag) => has('tag', tag)) &&
        (item.types.length === 0 || item.types.some((type) => has('type', type))),
    );
    return hasNamespace(namespaces) && hasItem !== false;
  }
}
