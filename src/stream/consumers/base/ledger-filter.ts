import { compileNamespaces, type Event } from '../../../event/index.ts';
import {
  Cursors,
  endOfEntries,
  type FilterLedger,
  isIn,
  type LedgerSpan,
} from '../../../state-machines/stream/index.ts';
import type { GroupFilter } from '../../lookup/due-copies.ts';
import { DeferredEvents } from './deferred-events.ts';

type Outcome = LedgerSpan['outcome'] | 'open';
type Covers = (event: Event) => boolean;

/** Each reload of a deferred key builds a filter, so spans are compiled once. */
const compiledSpans = new WeakMap<LedgerSpan, Covers>();

/** Returns a function that looks up an event in a ledger. */
export function outcomesIn({ entries }: FilterLedger = { entries: [] }): (event: Event) => Outcome {
  const end = endOfEntries(entries);
  return (event) => {
    let outcome: Outcome = 'open';
    if (event.id.counter > end) return outcome;
    for (const entry of entries) {
      if (entry === 'reopen') outcome = 'open';
      else if ((outcome === 'open' || entry.patterns === undefined) && coverageOf(entry)(event)) ({ outcome } = entry);
      if (outcome === 'settled') break;
    }
    return outcome;
  };
}

/** Narrows a filter to the events with one outcome. */
export function withOutcome(filter: GroupFilter, ledger: FilterLedger | undefined, wanted: Outcome): GroupFilter {
  if (ledger === undefined && wanted === 'open') return filter;
  const outcomeOf = outcomesIn(ledger);
  const view: GroupFilter['view'] = (stored) => {
    const event = filter.view === undefined ? stored : filter.view(stored);
    return event !== undefined && outcomeOf(event) === wanted ? event : undefined;
  };
  return { ...filter, view };
}

function coverageOf(span: LedgerSpan): Covers {
  const known = compiledSpans.get(span);
  if (known !== undefined) return known;
  const [included, excluded] = [span.patterns, span.except].map((patterns) => patterns && compileNamespaces(patterns));
  const deferred = new DeferredEvents(Cursors.from(span.cursors), span);
  const covers: Covers = (event) => {
    const { id, namespace } = event;
    if (!isIn(span.ranges, id.counter) || included?.matches(namespace) === false || excluded?.matches(namespace))
      return false;
    return !deferred.has(event);
  };
  compiledSpans.set(span, covers);
  return covers;
}
