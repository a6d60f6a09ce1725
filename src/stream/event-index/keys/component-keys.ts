import { ERASED_NAMESPACE } from '../../../event/index.ts';
import { KEY_KINDS } from './keys.ts';

/*
 * An event has one component key for each non-empty component of its namespace:
 *
 *     kind, hash (4 bytes), position, depth, position and hash of the name's last word, tag names (4 bytes each)
 *
 * The last word usually names the kind of event. With it, the keys of `orders` find the cancelled orders even if both
 * orders and other cancellations are common. Its hash has one byte, which limits the number of keys per component.
 * Hashes ignore case. Keys only yield candidates, so a collision or a word that is taken for an id changes no result.
 */

/** The length of a key without its tag names. */
export const COMPONENT_PREFIX_BYTES = 9;
/** Lists the events whose name is too deep, or whose record has too many components. Every glob must read them. */
export const UNLISTED_COMPONENTS = String.fromCharCode(KEY_KINDS.component).padEnd(COMPONENT_PREFIX_BYTES, '\0');

const DEPTH_MAX = 64;
const NO_WORD_HASH = 0;
const SLASH = 0x2f;
const ZERO = 0x30;
const FNV_BASIS = 0x811c9dc5 | 0;
const FNV_PRIME = 0x01000193;

export interface Component {
  readonly hash: number;
  /** False for an id, which starts with a digit or has several. */
  readonly isWord: boolean;
}

/** Has undefined for each empty component. */
function componentsOf(namespace: string): (Component | undefined)[] {
  const name = namespace.toLowerCase();
  const components: (Component | undefined)[] = [];
  for (let at = 0; at <= name.length; at++) {
    const start = at;
    let hash = FNV_BASIS;
    let digits = 0;
    for (; at < name.length; at++) {
      const unit = name.charCodeAt(at);
      if (unit === SLASH) break;
      hash = Math.imul(hash ^ unit, FNV_PRIME);
      if (digits < 2 && (unit - ZERO) >>> 0 < 10) digits += at === start ? 2 : 1;
    }
    components.push(at === start ? undefined : { hash, isWord: digits < 2 });
  }
  return components;
}

/** `tagNames` is a suffix from tag-names.ts. The keys of ids omit it, because there are so many of them. */
export function componentKeysOf(namespace: string, tagNames: string): string[] {
  // A purge leaves no key for a blank, so indexing the purged record must not yield one either.
  if (namespace === ERASED_NAMESPACE) return [];
  const components = componentsOf(namespace);
  const depth = components.length;
  if (depth > DEPTH_MAX) return [UNLISTED_COMPONENTS];
  let wordAt = depth - 1;
  while (wordAt >= 0 && components[wordAt]?.isWord !== true) wordAt--;
  const wordHash = wordAt < 0 ? NO_WORD_HASH : shortHash(components[wordAt]?.hash ?? 0);
  const keys: string[] = [];
  for (let at = 0; at < depth; at++) {
    const component = components[at];
    if (component === undefined) continue;
    const { hash, isWord } = component;
    // All kinds of an aggregate's events share the key of its id.
    const isAggregate = !isWord && at === depth - 2 && wordAt > at;
    const key = String.fromCharCode(
      KEY_KINDS.component,
      hash >>> 24,
      (hash >>> 16) & 255,
      (hash >>> 8) & 255,
      hash & 255,
      at,
      depth,
      wordAt + 1,
      isAggregate ? NO_WORD_HASH : wordHash,
    );
    keys.push(isWord || keys.length === 0 ? key + tagNames : key);
  }
  return keys;
}

/** Whether a key belongs to the last word of its names. */
export function isKindKey(key: string): boolean {
  return key.charCodeAt(0) === KEY_KINDS.component && key.charCodeAt(5) + 1 === key.charCodeAt(7);
}

function shortHash(hash: number): number {
  return 1 + ((hash >>> 1) % 255);
}

/** A component of a glob that has no wildcard. */
export interface Literal extends Component {
  readonly text: string;
  /** The common prefix of its keys. */
  readonly prefix: string;
  /** Its position in a name. Negative if it counts from the end, and undefined between two `**`. */
  readonly at: number | undefined;
}

const CHARACTER_CLASS = /\[!?.[^\]]*\]/gsu;

/** What a glob requires of the component keys of a matching name. */
export class ComponentPattern {
  /** The last comes first, because it is usually the rarest. */
  readonly literals: Literal[] = [];
  /** Whether the glob's literal prefix ends inside a component, as in `/orders/2024-*`. No key covers that part. */
  readonly hasPartialPrefix: boolean;
  /** Whether no literal follows such a prefix, which then restricts more than the literal components do. */
  readonly needsPrefix: boolean;
  private readonly depth: number;
  private readonly isRecursive: boolean;

  constructor(glob: string) {
    const texts = glob.replace(CHARACTER_CLASS, '?').split('/');
    const first = texts.indexOf('**');
    const last = texts.lastIndexOf('**');
    const isWild = (text: string): boolean => /[*?]/.test(text);
    for (const [position, text] of texts.entries()) {
      const [component] = isWild(text) ? [] : componentsOf(text);
      if (component === undefined) continue;
      const at = first === -1 || position < first ? position : position > last ? position - texts.length : undefined;
      this.literals.unshift({ ...component, text, at, prefix: componentKeysOf(text, '').join('').slice(0, 5) });
    }
    const rest = texts.slice(texts.findIndex(isWild));
    this.hasPartialPrefix = /^[^*?]+[*?]/.test(rest[0] ?? '');
    this.needsPrefix = this.hasPartialPrefix && rest.every(isWild);
    this.isRecursive = first !== -1;
    this.depth = texts.filter((text) => text !== '**').length;
  }

  /** False proves that no name with this key matches, or none in which `literal` is the key's component. */
  mayMatch(key: string, literal?: Literal): boolean {
    const position = key.charCodeAt(5);
    const depth = key.charCodeAt(6);
    const wordAt = key.charCodeAt(7) - 1;
    const wordHash = key.charCodeAt(8);
    if (this.isRecursive ? depth < this.depth : depth !== this.depth) return false;
    return this.literals.every((each) => {
      if (each.at === undefined) return true;
      const at = each.at < 0 ? depth + each.at : each.at;
      if (at === position) return key.startsWith(each.prefix);
      if (each === literal) return false;
      if (at === wordAt) return each.isWord && (wordHash === NO_WORD_HASH || wordHash === shortHash(each.hash));
      return at < wordAt || !each.isWord;
    });
  }
}
