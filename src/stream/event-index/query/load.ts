import { andThen, everyInTurn } from '../../../async/index.ts';
import { ByteSink } from '../../../base/index.ts';
import { type EventRow, type EventRows, eventOfRow, joinRows, writeRowNamespace } from '../../../codecs/index.ts';
import { ANY_NAMESPACE, ERASED_NAMESPACE, matchesQuery, type Query } from '../../../event/index.ts';
import { UNSLICED } from '../../base/ports.ts';
import { isLinkKey, isNamespaceKey, KEY_KINDS, textOf } from '../keys/keys.ts';
import { FORMS, type Posting, type Span } from '../keys/posting.ts';
import type { Found } from '../tree/point-lookup.ts';
import type { CopyTerms } from './copy-collector.ts';
import type { IndexView } from './index-view.ts';
import { planOf } from './query-plan.ts';

/** These limits keep a load short enough to run without time slices. */
const POSTINGS_MAX = 1024;
const KEYS_MAX = 64;
const ITEMS_MAX = 16;
const IDS_MAX = 64;
/** More events than this rarely fit into one response, so a load gives up before it reads their postings. */
const CANDIDATES_MAX = 512;

/** Limits the buffer that all loads share. */
const WHOLE_BYTES_MAX = 256 * 1024;
const joined = new ByteSink();

export interface LoadTerms extends Span {
  /** The first retained event. */
  readonly firstCounter: number;
  readonly afterCounter: number;
  readonly maxBytes: number;
  /** The index of the last link record, or 0. */
  readonly linkIndex: number;
}

/**
 * Returns the index's copies of all matching events in a span, in ascending order. Returns undefined if the copies are
 * too many or too large, if some events are only in the log, or if finding them would take long.
 */
export function loadRows(view: IndexView, query: Query, terms: LoadTerms): Found<EventRows> {
  const { from, to, afterCounter, maxBytes, linkIndex } = terms;
  if (from > to) return joinRows([]);
  const plan = planOf(query);
  if (Math.max(to, linkIndex) > view.tail.index || plan.isWide || plan.choices.length > ITEMS_MAX) return undefined;
  // A backward search costs more, but it can stop at `afterCounter` without knowing which record holds it.
  const backwards = afterCounter >= terms.firstCounter;
  const candidates = backwards ? undefined : CANDIDATES_MAX;
  const limits = { postings: POSTINGS_MAX, bytes: maxBytes, keys: KEYS_MAX, candidates };
  const search = { plan, backwards, afterCounter, slices: UNSLICED, withLinks: linkIndex > 0 };
  return andThen(view.postings(search, terms, limits), (window) => {
    if (window?.span.from !== from || window.span.to !== to) return undefined;
    const postings = backwards ? window.postings.reverse() : window.postings;
    const whole = query.items === undefined && view.hidden === undefined ? joinWhole(postings, terms) : undefined;
    return whole ?? joinMatches(view, postings, query, terms);
  });
}

/**
 * Joins postings without looking at their rows. Returns undefined unless they are in order and under the keys of
 * their namespaces, as those of most aggregates are.
 */
function joinWhole(postings: readonly Posting[], { afterCounter, maxBytes }: LoadTerms): EventRows | undefined {
  let previous: Posting | undefined;
  let freeBytes = Math.min(maxBytes, WHOLE_BYTES_MAX);
  let count = 0;
  joined.clear();
  for (const posting of postings) {
    const { key, form, first, bytes, start, end } = posting;
    freeBytes -= end - start + posting.count * key.length;
    if (form !== FORMS.rows || first <= (previous?.last ?? afterCounter) || freeBytes < 0) return undefined;
    if (key !== previous?.key) {
      if (!isNamespaceKey(key) || key === ERASED_NAMESPACE) return undefined;
      writeRowNamespace(joined, textOf(key));
    }
    joined.append(bytes, start, end);
    count += posting.count;
    previous = posting;
  }
  return { bytes: Buffer.from(joined.bytes), count };
}

function joinMatches(view: IndexView, postings: readonly Posting[], query: Query, terms: LoadTerms): Found<EventRows> {
  if (postings.reduce((ids, { form, count }) => ids + (form === FORMS.ids ? count : 0), 0) > IDS_MAX) return undefined;
  const { afterCounter, maxBytes } = terms;
  const copies = view.copies({ namespaces: query.namespaces, afterCounter, maxBytes, accepts: rowTestOf(query) });
  const adding = everyInTurn(postings, copies.add);
  return andThen(adding, (isCopied) => (isCopied ? joinRows(inOrder(copies.rows)) : undefined));
}

/** Returns a test for the rows found under a query's keys. It decodes a row only if its key does not prove a match. */
function rowTestOf(query: Query): CopyTerms['accepts'] {
  const { items, namespaces } = query;
  if (items === undefined) return undefined;
  const areSingleTags = items.every(
    (item) => item.tags.length === 1 && item.types.length === 0 && item.namespaces === ANY_NAMESPACE,
  );
  return (row, key) =>
    areSingleTags && key.charCodeAt(isLinkKey(key) ? 1 : 0) === KEY_KINDS.tag
      ? namespaces.matches(row.namespace)
      : matchesQuery(query, eventOfRow(row));
}

/**
 * Sorts rows by counter, and drops the duplicates that were found under several keys. Tags are only ever added, so the
 * longest copy of an event is its newest.
 */
export function inOrder(rows: EventRow[]): EventRow[] {
  const isNew = (row: EventRow, at: number): boolean => at === 0 || row.counter > (rows[at - 1]?.counter ?? 0);
  if (rows.every(isNew)) return rows;
  rows.sort((left, right) => left.counter - right.counter || right.end - right.start - (left.end - left.start));
  return rows.filter(isNew);
}
