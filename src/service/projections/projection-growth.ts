/** Tracks the events that a read model lacks because its filter was widened too late. */
import { patternsOf, patternsWithout } from '../../event/index.ts';
import {
  type Coverage,
  checkpointCounter,
  compacted,
  isLedgerFull,
  isReplaying,
  type LedgerSpan,
  type Projection,
  retainedFrom,
  withEntries,
} from '../../state-machines/stream/index.ts';
import { outcomesIn, type Stream } from '../../stream/index.ts';
import { addedNamespaces } from '../auth/stored-filter.ts';

/**
 * Returns the id of a missed event. `reached` is the last checkpoint that an instance reached with the previous
 * filter.
 */
export async function missedEventOf(
  { projectionMonitor }: Stream,
  projection: Projection,
  reached = projection.checkpoint,
): Promise<string | undefined> {
  const { missed, growth, filter, coverage } = projection;
  if (missed !== undefined || growth === undefined) return missed;
  const { previous, checked } = growth;
  const last = passedBy(projection, reached);
  const added = last > checked ? addedNamespaces(previous, filter) : undefined;
  const outcomeOf = outcomesIn(coverage?.ledger);
  return (
    added &&
    (await projectionMonitor.findAdded(added, previous, [checked + 1, last], (event) => outcomeOf(event) !== 'settled'))
  );
}

/** During a replay, the checkpoint has been further ahead before. */
export function passedBy({ coverage }: Projection, reached: string): number {
  return Math.max(checkpointCounter(reached), coverage?.ledger?.until ?? 0);
}

export function revised(projection: Projection | undefined, coverage: Omit<Coverage, 'revision'>): Coverage {
  return { ...coverage, revision: (projection?.coverage?.revision ?? 0) + 1 };
}

/** The next coverage, with the last change of the filter entered in its ledger. */
export function coverageAt(
  { state, first }: Stream,
  projection: Projection,
  reached: string,
  hasMissed: boolean,
): Coverage {
  const { growth, filter, coverage } = projection;
  const previous = patternsOf(growth?.previous ?? filter);
  const removed = patternsWithout(previous, filter);
  const added = patternsWithout(filter, previous);
  const spans: LedgerSpan[] = [];
  if (removed) spans.push({ outcome: 'settled', patterns: removed, ranges: [[0, checkpointCounter(reached)]] });
  if (added && hasMissed)
    spans.push({ outcome: 'missed', patterns: added, except: previous, ranges: [[0, passedBy(projection, reached)]] });
  if (spans.length === 0) return revised(projection, { ...coverage });
  const ledger = coverage?.ledger && retainedFrom(coverage.ledger, first.firstCounter);
  if (!isLedgerFull(ledger)) return revised(projection, { ...coverage, ledger: withEntries(ledger, spans) });
  // Discard the full ledger, unless a running replay still needs its entries.
  return revised(projection, {
    ...coverage,
    exactAfter: state.lastCounter,
    ledger: isReplaying(projection) ? ledger : undefined,
  });
}

/** Compacts the ledger. During a replay, it is left unchanged until the checkpoint has passed its entries. */
export function compactedAt(projection: Projection, coverage: Coverage, checkpoint: string): Coverage {
  const position = isReplaying(projection) ? checkpointCounter(checkpoint) : Number.POSITIVE_INFINITY;
  return { ...coverage, ledger: coverage.ledger && compacted(coverage.ledger, projection.filter, position) };
}
