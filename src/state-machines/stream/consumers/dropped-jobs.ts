/** Remembers which jobs an operator dropped, because nothing else distinguishes them from acknowledged ones. */
import { LIMITS } from '../../../base/index.ts';
import { type CounterRange, mergeRanges, without } from './counter-ranges.ts';
import { endOfEntries, type FilterLedger, retainedFrom } from './filter-ledger.ts';
import type { ConsumerGroup } from './group-state.ts';

type Drops = Pick<ConsumerGroup, 'dropped' | 'droppedMissed' | 'ledger'>;

export function withDroppedCopies<Group extends Drops>(group: Group, copies: readonly CounterRange[]): Group {
  return { ...group, dropped: mergeRanges([...(group.dropped ?? []), ...copies]) };
}

/** Call before the ledger settles its missed events. */
export function withDroppedLedger<Group extends Drops>(group: Group): Group {
  if (group.ledger === undefined) return group;
  const ledgers = [...(group.droppedMissed ?? []), { entries: group.ledger.entries }];
  while (ledgers.length > 1 && JSON.stringify(ledgers).length > LIMITS.ledgerBytes) ledgers.shift();
  return { ...group, droppedMissed: ledgers };
}

export function dropsAfterRetention<Group extends Drops>(group: Group, firstCounter: number): Group {
  if ((group.dropped ?? group.droppedMissed) === undefined) return group;
  const ledgers = (group.droppedMissed ?? []).flatMap((ledger) => retainedFrom(ledger, firstCounter) ?? []);
  return withDrops(group, without(group.dropped ?? [], [[0, firstCounter - 1]]), ledgers);
}

/** The jobs after the new position run again. */
export function dropsAfterReset<Group extends Drops>(group: Group, position: number): Group {
  if ((group.dropped ?? group.droppedMissed) === undefined) return group;
  const before = (ranges: readonly CounterRange[] = []) => without(ranges, [[position + 1, Number.MAX_SAFE_INTEGER]]);
  const ledgers = (group.droppedMissed ?? []).map(({ entries }) => ({
    entries: entries.map((entry) => (entry === 'reopen' ? entry : { ...entry, ranges: before(entry.ranges) })),
  }));
  return withDrops(
    group,
    before(group.dropped),
    ledgers.filter(({ entries }) => endOfEntries(entries) > 0),
  );
}

function withDrops<Group extends Drops>(
  { dropped: _, droppedMissed: __, ...group }: Group,
  dropped: readonly CounterRange[],
  droppedMissed: readonly FilterLedger[],
): Group {
  return {
    ...group,
    ...(dropped.length > 0 && { dropped }),
    ...(droppedMissed.length > 0 && { droppedMissed }),
  } as Group;
}
