import type { ActorId, Term } from '../../base/index.ts';
import type { LogRecord } from '../../codecs/index.ts';
import { isQuorum } from '../../raft/index.ts';
import type { ObservedReplica } from '../checks/observed-replica.ts';
import { Violation } from '../checks/violation.ts';
import type { Invariant } from './invariant.ts';

/** The global sequence of committed records. The record with index i is at array position i - 1. */
export class CommittedHistory {
  readonly records: LogRecord[] = [];
  /** The term in which each record was first seen as committed. Never decreases. */
  readonly terms: Term[] = [];
  private readonly onCommitted: (record: LogRecord) => void;

  constructor(onCommitted: (record: LogRecord) => void) {
    this.onCommitted = onCommitted;
  }

  add(record: LogRecord, term: Term): void {
    this.records.push(record);
    this.terms.push(term);
    this.onCommitted(record);
  }
}

/**
 * State machine safety (Raft dissertation, figure 3.2): all nodes commit the same record at an index, and none
 * overwrites it. When a record is first committed, it must be durable on a quorum of its configuration. A leader may
 * advance the commit index only to a record of its own term (section 3.6.2).
 */
export function committedRecordsStay(history: CommittedHistory): Invariant {
  const property = 'committed records never change';
  const seen = new Map<ActorId, number>();

  const follow = (
    node: ObservedReplica,
    through: number,
    nodes: ReadonlyMap<ActorId, ObservedReplica> | undefined,
  ): void => {
    const before = seen.get(node.actor) ?? 0;
    if (through < before)
      throw new Violation(property, `the commit index of node ${node.actor} decreased from ${before} to ${through}`);
    for (let index = before + 1; index <= through; index++) {
      const record = node.records[index - 1];
      const committed = history.records[index - 1];
      if (record === undefined)
        throw new Violation(
          property,
          `node ${node.actor} has committed ${index}, but its log ends at ${node.records.length}`,
        );
      if (committed === undefined) {
        if (nodes !== undefined) requireDurable(node, record, nodes);
        history.add(record, node.group?.term ?? record.term);
      } else if (committed.checksum !== record.checksum) {
        throw new Violation(
          property,
          `node ${node.actor} has committed ${describe(record)}, which conflicts with committed ${describe(committed)}`,
        );
      }
    }
    seen.set(node.actor, through);
  };

  return {
    property,
    started(node) {
      seen.set(node.actor, 0);
      follow(node, node.group?.commitIndex ?? 0, undefined);
    },
    stepped(node, nodes) {
      const { group, actor } = node;
      if (group === undefined) return;
      const before = seen.get(actor) ?? 0;
      if (node.changedFrom <= before)
        throw new Violation(
          property,
          `node ${actor} overwrote record ${node.changedFrom}, but its commit index is ${before}`,
        );
      if (group.commitIndex === before) return;
      const news = group.commitIndex > history.records.length;
      follow(node, group.commitIndex, nodes);
      const last = node.records[group.commitIndex - 1];
      if (news && group.role === 'leader' && last?.term !== group.term)
        throw new Violation(
          'a leader counts only records of its own term',
          `node ${actor} leads term ${group.term} and has committed record ${last?.index} of term ${last?.term}`,
        );
    },
  };
}

function requireDurable(node: ObservedReplica, record: LogRecord, nodes: ReadonlyMap<ActorId, ObservedReplica>): void {
  const holds = (actor: ActorId): boolean => {
    const configured = node.configurationBefore.members?.find((member) => member.actor === actor);
    return nodes.get(actor)?.storedBy(configured?.replica)[record.index - 1]?.checksum === record.checksum;
  };
  if (isQuorum(node.configurationBefore, holds)) return;
  const holders = [...nodes.keys()].filter(holds);
  const { voters, outgoing } = node.configurationBefore;
  throw new Violation(
    'committed records are durable on a majority',
    `node ${node.actor} has committed ${describe(record)}, which is durable on [${holders}] with voters [${voters}] ` +
      `and outgoing voters [${outgoing}]`,
  );
}

function describe({ index, term }: LogRecord): string {
  return `record ${index} of term ${term}`;
}
