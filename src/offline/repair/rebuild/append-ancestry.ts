import { CounterSet } from '../../../base/index.ts';
import type { LogRecord } from '../../../codecs/index.ts';
import type { GroupLog } from '../../../raft-group/index.ts';
import { StreamMachine } from '../../../state-machines/stream/index.ts';
import type { NewClusterPlan } from '../../../storage/directory/index.ts';
import { ancestryRecord } from '../../ancestry-record.ts';
import { InheritedErasures } from '../../inherited-erasures.ts';
import { openFolder, recordsBetween, type StoppedFolder, tailAfterAll } from '../../new-cluster-membership.ts';

/** Appends the listed erasures and an ancestry record to each stream that gets a new incarnation. Idempotent. */
export async function appendAncestry(node: StoppedFolder, groups: NewClusterPlan['groups']): Promise<void> {
  await using storage = await openFolder(node);
  for (const { group, parent, erased = [] } of groups) {
    if (parent === undefined) continue;
    const log = storage.group(group);
    const records = await closingRecords(log, parent, CounterSet.decode(erased));
    const { term } = tailAfterAll(log.recovered.tail, records);
    const raised = term > log.recovered.hardState.term && { hardState: { term, vote: undefined } };
    if (records.length > 0) await storage.persist([{ group, records, ...raised }]);
  }
}

async function closingRecords(log: GroupLog, parent: string, erased: CounterSet): Promise<LogRecord[]> {
  const { begin, tail, state } = log.recovered;
  const { appliedIndex, erasureIndex, ancestry: applied } = StreamMachine.decode(state);
  const erasures = new InheritedErasures(erased, erasureIndex);
  let ancestry = applied;
  for await (const record of recordsBetween(log, erased.last === 0 ? appliedIndex : begin.index, tail.index)) {
    erasures.observe(record);
    if (record.index > appliedIndex) ancestry = ancestry.after(record);
  }
  if (ancestry.descendsFrom(parent)) return [];
  const records = erasures.recordsAfter(tail, ancestry);
  return [...records, ancestryRecord(tailAfterAll(tail, records), [parent])];
}
