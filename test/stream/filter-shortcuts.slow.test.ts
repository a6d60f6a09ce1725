/** The index and the commit matcher skip namespaces by what a filter says about them. None may skip a match. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { finish, seededRandom } from '../../src/base/index.ts';
import { compileFilter, type Filter } from '../../src/codecs/index.ts';
import {
  compileNamespaces,
  type Event,
  globListsOf,
  NAME_END,
  type NamespaceFilter,
  narrowed,
} from '../../src/event/index.ts';
import {
  ComponentPattern,
  componentKeysOf,
  UNLISTED_COMPONENTS,
} from '../../src/stream/event-index/keys/component-keys.ts';
import { keyOf, keyRangesOf } from '../../src/stream/event-index/keys/keys.ts';
import { Shapes, shapeOfGlob } from '../../src/stream/event-index/keys/shapes.ts';
import { dueCopiesOf, withDueCopies } from '../../src/stream/lookup/due-copies.ts';
import { FilterTrie } from '../../src/stream/matching/filter-trie.ts';
import { scaled } from '../support/scale.ts';
import { RandomInputs } from '../support/selection/random-inputs.ts';
import { asDelivered, referenceFilter, scheduledNamespaceOf } from '../support/selection/reference-filter.ts';

/** Each returns false if it would skip the name. */
const SHORTCUTS: Record<string, (filter: NamespaceFilter, name: string) => boolean> = {
  prefixes: ({ prefixes }, name) => prefixes.some((prefix) => (name + NAME_END).startsWith(prefix)),
  names: ({ names }, name) => names?.includes(name) ?? true,
  'key ranges': (filter, name) => keyRangesOf(filter).some(({ from, end }) => from <= keyOf(name) && keyOf(name) < end),
  shapes({ globs }, name) {
    const shapes = new Shapes();
    shapes.add('type', name);
    return globs === undefined || shapes.mayMatch('type', globs.map(shapeOfGlob));
  },
  'component keys'(filter, name) {
    const keys = componentKeysOf(name, '');
    const finds = (pattern: ComponentPattern): boolean =>
      pattern.literals.every(
        (literal) =>
          keys.some((key) => key.startsWith(literal.prefix) && pattern.mayMatch(key, literal)) &&
          keys.every((key) => pattern.mayMatch(key)),
      );
    const isListed = (globs: readonly string[]) => globs.some((glob) => finds(new ComponentPattern(glob)));
    return keys.includes(UNLISTED_COMPONENTS) || globListsOf(filter).every(isListed);
  },
  'filter trie'(filter, name) {
    const trie = new FilterTrie<string>();
    trie.add(filter, 'filter');
    const found = new Set<ReadonlySet<string>>();
    trie.collect(name, found);
    return [...found].some((values) => values.has('filter'));
  },
};

interface Reader {
  readonly filterOf: (filter: Filter) => Filter;
  /** Returns the event that the reference filter is to test, or undefined if the reader never gets this one. */
  readonly tested: (stored: Event) => Event | undefined;
}

const READERS: Record<string, Reader> = {
  'a read': { filterOf: (filter) => filter, tested: (stored) => stored },
  'a consumer group': { filterOf: withDueCopies, tested: asDelivered },
  "an erasure's search for due copies": {
    filterOf: (filter) => ({ ...withDueCopies(filter), namespaces: dueCopiesOf(filter.namespaces) }),
    tested: (stored) => (scheduledNamespaceOf(stored.namespace) === undefined ? undefined : asDelivered(stored)),
  },
};

for (const [reader, { filterOf, tested }] of Object.entries(READERS))
  test(`the filter of ${reader} equals the reference, and no shortcut skips a match`, () => {
    const draws = new RandomInputs(seededRandom(1));
    const rounds = scaled(1200, 40_000);
    let matched = 0;
    for (let round = 0; round < rounds; round++) {
      const originals = [draws.event(), draws.event()];
      const stored = [
        ...originals,
        ...[...originals, ...originals].map((event) => draws.systemEvent(event)),
      ] as Event[];
      const targets = stored.flatMap((event) => tested(event) ?? []);
      if (targets.length === 0) continue;
      const terms = draws.filter(targets);
      const scope = draws.maybe(draws.globsFor(draws.pick(targets).namespace), 0.2);
      const own = compileFilter(terms);
      const permitted = scope ? narrowed(own.namespaces, compileNamespaces({ globs: scope })) : own.namespaces;
      const { namespaces, items = [], condition } = filterOf({ ...own, namespaces: permitted });
      const selects = referenceFilter(terms, scope);
      for (const event of stored) {
        const name = event.namespace;
        const title = () => `${JSON.stringify(name)} with ${JSON.stringify({ ...terms, scope })}`;
        const seen = tested(event);
        const isSelected = namespaces.matches(name) && (condition === undefined || finish(condition(event)));
        if (isSelected !== (seen !== undefined && selects(seen))) assert.fail(`${isSelected} for ${title()}`);
        if (!isSelected) continue;
        matched++;
        const filters = [namespaces, ...items.map((item) => item.namespaces)].filter((each) => each.matches(name));
        const skipping = Object.keys(SHORTCUTS).filter((key) => !filters.every((each) => SHORTCUTS[key](each, name)));
        if (skipping.length > 0) assert.fail(`${skipping.join(' and ')} would skip ${title()}`);
      }
    }
    assert.ok(matched > rounds / 2, `only ${matched} events matched`);
  });
