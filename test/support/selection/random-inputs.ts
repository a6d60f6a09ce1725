/**
 * Generates every documented form of namespace, glob, filter and event. A model test takes its inputs from here, and
 * its expected results from reference-filter.ts. Add a new form here, so that all of them cover it.
 */
import { actorId, counter, LIMITS, type Random } from '../../../src/base/index.ts';
import type { FilterTerms } from '../../../src/codecs/index.ts';
import { dueCopy, type Event, type NewEvent, parkedMetadata, type QueryItem } from '../../../src/event/index.ts';
import { FIRST_ACTOR } from '../ids.ts';
import { type Tested, WHERE_TERMS } from './reference-filter.ts';

/** Stands for an id in a template. */
const ID = '#';
const COMMON_WORDS = ['a', 'a', 'b', 'orders', 'orders', 'paid', ID, ID];
const RARE_WORDS = [
  // Empty components, and leading dots.
  ['', '', '.x', '.', 'x.json'],
  // Prefixes of each other.
  ['1', '10', '1-', 'v1', 'ab', 'long'.repeat(60)],
  // The lower case of a sigma depends on its neighbors, and that of a dotted I is longer.
  ['B', 'Orders', 'É', 'ΟΔΟΣ', 'Σ', 'σ', 'İ'],
  // Their UTF-8 and UTF-16 orders differ.
  ['é', '\uffee', '😀'],
  // Text that has a meaning in globs or system namespaces.
  ['*', '**', '?', 'a*[', 'b]', '{id}', 'a\\b', 'a b', '$due', '$due:a'],
];
/** Many events share these, so that the index has both long postings and many names under a prefix. */
const COMMON_TEMPLATES = ['/hot', 'hot', '/wide/#', 'wide/#', '/orders/#/paid', '/é/#/sent'];
/** Most names are shallow. The filter trie has 8 levels, and the index lists 64 components. */
const DEPTHS = [1, 1, 1, 2, 2, 2, 3, 3, 4];
const RARE_DEPTHS = [7, 8, 9, 62, 63, 64, 70];
/** Globs without a literal. The first three are spellings of the default glob. */
const WIDE_GLOBS = ['/**/*', '**/*', '/**/**/*', '**', '/**', '*', '/*', '*/*', '/*/**', '/$*/**'];

const TYPES = ['paid', 'paid', 'paid', 'größe', 'sent'];
/** Includes tags that are prefixes of each other. */
const TAGS = ['hot', 'hot', 'hot', 't', 't:1', 't:10', 'é', '😀', 'long'.repeat(60)];
const PAST_MS = Date.UTC(2001, 0);
/** The id of the originals of generated copies, which no stream has. */
const ABSENT_ID = { counter: counter(LIMITS.counterMax), actor: actorId(1) };

export type RandomFilter = FilterTerms & { readonly globs: readonly string[] };

export class RandomInputs {
  readonly random: Random;

  constructor(random: Random) {
    this.random = random;
  }

  below(count: number): number {
    return Math.floor(this.random() * count);
  }

  chance(share: number): boolean {
    return this.random() < share;
  }

  pick<Item>(items: readonly Item[]): Item {
    return items[this.below(items.length)] as Item;
  }

  maybe<Item>(item: Item, share = 0.3): Item | undefined {
    return this.chance(share) ? item : undefined;
  }

  /** A name in which `#` stands for an id. */
  template(): string {
    if (this.chance(0.3)) return this.pick(COMMON_TEMPLATES);
    const depth = this.pick(this.chance(0.02) ? RARE_DEPTHS : DEPTHS);
    const word = () => this.pick(this.chance(Math.min(0.4, 2 / depth)) ? this.pick(RARE_WORDS) : COMMON_WORDS);
    const name = this.pick(['/', '']) + Array.from({ length: depth }, word).join('/');
    const spareBytes = LIMITS.namespaceBytes - Buffer.byteLength(name.replaceAll(ID, 'Ab300'));
    if (name === '' || name.startsWith('/$') || spareBytes < 0) return this.template();
    // The name of a copy is longer than its original's, and can exceed the limit.
    return this.chance(0.004) ? name + 'x'.repeat(spareBytes) : name;
  }

  /** A namespace that clients may write. */
  namespace(template = this.template()): string {
    return template.replaceAll(ID, () => this.pick(['', '', 'Ab', 'ab']) + this.below(300));
  }

  type(): string {
    return this.maybe(`rare-${this.below(30)}`, 0.1) ?? this.pick(TYPES);
  }

  tags(count: number): string[] {
    return Array.from({ length: count }, () => this.maybe(`user:${this.below(40)}`) ?? this.pick(TAGS));
  }

  /** An event that clients may append. */
  event(namespace = this.namespace(), padding = this.maybe(3000, 0.015) ?? this.below(40)): NewEvent {
    const isJson = this.chance(0.6);
    return {
      namespace,
      data: isJson
        ? Buffer.from(JSON.stringify({ n: this.below(10), p: 'p'.repeat(padding) }))
        : Buffer.alloc(padding, this.below(256)),
      contentType: isJson ? 'application/json' : this.maybe('text/plain'),
      type: this.maybe(this.type(), 0.6),
      tags: this.maybe(this.tags(this.pick([1, 1, 1, 2, 2, 3, 9])), 0.6),
      metadata: this.maybe(new Map([['k', `ü${this.below(20)}`]]), 0.2),
    };
  }

  /** Like {@link event}, but some are scheduled, for at most `delayMaxMs` or for a time that has passed. */
  job(delayMaxMs: number, event = this.event()): NewEvent {
    if (this.chance(0.5)) return event;
    return { ...event, ...(this.chance(0.1) ? { deliverAt: PAST_MS } : { delayMs: 1 + this.below(delayMaxMs) }) };
  }

  /** A batch that clients may append. In some, all events have one name, or names that differ only in their ids. */
  events(): NewEvent[] {
    const template = this.maybe(this.template(), 0.4);
    const only = this.maybe(this.namespace(), 0.15);
    return Array.from({ length: this.pick([1, 1, 1, 2, 5, 30, 150]) }, () =>
      this.event(only ?? this.namespace(template)),
    );
  }

  /** A batch as a log holds it, with parents near `nextCounter` and with system events. */
  batch(nextCounter: number): NewEvent[] {
    const systemShare = this.pick([0, 0.3, 0.3, 1]);
    return this.events().map((event, at) => {
      if (this.chance(systemShare)) return this.systemEvent(event);
      const parent = Math.max(1, nextCounter + at + 2 - this.below(this.pick([6, 300])));
      const parentId = this.maybe({ counter: counter(parent), actor: actorId(FIRST_ACTOR + this.below(3)) }, 0.6);
      return { ...event, parentId };
    });
  }

  /** A due, parked or dead copy of an event, or another event that only a node writes. */
  systemEvent(event = this.event()): NewEvent {
    const original = { ...event, id: ABSENT_ID, timestampMs: PAST_MS, deliverAt: PAST_MS + 1 } as Event;
    const below = (root: string): string => {
      const name = `${root}/${event.namespace.replace(/^\//, '')}`;
      return Buffer.byteLength(name) > LIMITS.namespaceBytes ? root : name;
    };
    if (this.chance(0.7)) return dueCopy(original);
    if (this.chance(0.5))
      return { ...event, namespace: below('/$parked/g'), metadata: parkedMetadata(original, 1, 'failed') };
    return { ...event, namespace: this.pick([below('/$dead'), below('/$dead'), '/$lost', '/$status/refusals']) };
  }

  /** A glob that probably matches the name. */
  globFor(name: string): string {
    if (this.chance(0.06)) return this.pick(WIDE_GLOBS);
    const parts = name.split('/');
    const share = this.pick([0, 0.3, 0.3, 0.6]) * Math.min(1, 4 / parts.length);
    const patterns = parts.map((part) => (this.chance(share) ? this.wildcardFor(part) : escaped(part)));
    if (this.chance(0.5)) {
      // A `**` replaces any number of components. The edge cases are none at all, and those at either end.
      const count = this.pick([0, 0, 1, this.below(parts.length + 1)]);
      const last = parts.length - count;
      patterns.splice(this.pick([0, 0, this.below(last + 1), last]), count, '**');
    }
    const glob = patterns.join('/');
    return Buffer.byteLength(glob) > LIMITS.globBytes ? '**' : glob;
  }

  /** A list of globs that probably matches the name. */
  globsFor(name: string): string[] {
    if (this.chance(0.1) && Buffer.byteLength(name) < 200)
      // The second list is the one with which an aggregate reads.
      return ['', '/**', ...this.pick([[], ['/**/.*', '/**/.*/**']])].map((end) => escaped(name) + end);
    return [this.globFor(name), ...(this.chance(0.25) ? [this.globFor(this.namespace())] : [])];
  }

  /** A query with at least one term that a condition accepts. It probably selects one of the events. */
  query(events: readonly Tested[]): RandomFilter {
    const target = this.pick(events);
    const ignoreCase = this.maybe(true, 0.15);
    const own = this.chance(0.85) ? this.item(target, ignoreCase) : {};
    const others = Array.from({ length: this.below(3) }, () => this.pick(events));
    const hasItems = Object.keys(own).length === 0 || this.chance(0.1);
    return {
      ...own,
      globs: own.globs ?? [],
      anyOf: hasItems ? [target, ...others].map((event) => this.item(event, ignoreCase)) : undefined,
      exclude: this.maybe([this.globFor(this.pick(events).namespace)], 0.12),
      ignoreCase,
    };
  }

  /** Like {@link query}, but some are empty, and some have a where term. */
  filter(events: readonly Tested[]): RandomFilter {
    const query = this.chance(0.04) ? { globs: [] } : this.query(events);
    return { ...query, where: this.maybe([this.pick(Object.keys(WHERE_TERMS))], 0.12) };
  }

  /** Has at least one term. */
  private item({ namespace, type = this.type(), tags = this.tags(1) }: Tested, ignoreCase = false): QueryItem {
    const recased = ignoreCase ? this.pick([namespace.toUpperCase(), namespace.toLowerCase()]) : namespace;
    const fields = {
      ...(this.chance(0.2) && { types: [type, this.type()].slice(0, this.pick([1, 2])) }),
      ...(this.chance(0.3) && { tags: tags.slice(-this.pick([1, 1, 2, 3])) }),
    };
    if (Object.keys(fields).length > 0 && this.chance(0.4)) return fields;
    const selectors = ignoreCase || this.chance(0.75) ? undefined : this.subtreeOrTemplate(namespace);
    return { ...fields, ...selectors, ...((!selectors || this.chance(0.2)) && { globs: this.globsFor(recased) }) };
  }

  private subtreeOrTemplate(name: string): QueryItem | undefined {
    const parts = name.split('/');
    // A star is longer than an empty component.
    if (Buffer.byteLength(name) + parts.length > LIMITS.globBytes) return undefined;
    if (this.chance(0.5))
      return { templates: [parts.map((part) => (/[*?[]/.test(part) || this.chance(0.3) ? '*' : part)).join('/')] };
    const root = parts.slice(0, 1 + this.below(parts.length)).join('/');
    return root === '' || root.endsWith('/') ? undefined : { subtrees: [root] };
  }

  private wildcardFor(part: string): string {
    const characters = [...part];
    if (characters.length === 0 || this.chance(0.4)) return this.pick(['*', '*', '**']);
    const at = this.below(characters.length);
    const before = escaped(characters.slice(0, at).join(''));
    const after = escaped(characters.slice(at + 1).join(''));
    const character = characters[at];
    // "[!]" would be a negated class without an end.
    const alone = character === '!' ? '[a!]' : `[${character}]`;
    const classes = [alone, `[${character}/1]`, `[${character}-${character}]`, '[a-z0-9]', '[!/]', '[!b]'];
    const one = this.pick([escaped(character), '?', this.pick(classes)]);
    return this.pick([`${before}${one}*`, `*${one}${after}`, `${before}*${after}`, before + one + after]);
  }
}

function escaped(text: string): string {
  return text.replace(/[*?[{]/g, '[$&]');
}
