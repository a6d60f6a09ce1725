import type { ActorId } from '../../base/index.ts';
import { sha256Hex } from '../../codecs/index.ts';
import type { StoredMachine } from '../../raft-group/index.ts';
import type { ObservedReplica } from '../checks/observed-replica.ts';
import { Violation } from '../checks/violation.ts';
import type { CommittedHistory } from './committed-records-stay.ts';
import type { Invariant } from './invariant.ts';

/**
 * A node's state equals a replay of the committed records, whether it came from the log, a checkpoint or a snapshot.
 * Nodes at the same applied index therefore agree on everything, including the start of the log.
 */
export function statesAreEqual(history: CommittedHistory, kind: Pick<StoredMachine, 'initial'>): Invariant {
  const property = 'snapshot state matches log replay';
  const truth = kind.initial();
  /** The expected state at each applied index. */
  const states: string[] = [textOf(truth.encode())];

  /** The index at which each node's state was last checked. */
  const seen = new Map<ActorId, number>();

  const check = ({ actor, group }: ObservedReplica): void => {
    if (group === undefined) return;
    const { appliedIndex, machine } = group.state;
    if (seen.get(actor) === appliedIndex) return;
    seen.set(actor, appliedIndex);
    if (appliedIndex > history.records.length)
      throw new Violation(
        property,
        `node ${actor} has applied record ${appliedIndex}, but only ${history.records.length} are committed`,
      );
    for (const record of history.records.slice(states.length - 1)) {
      truth.apply(record, sha256Hex);
      states.push(textOf(truth.encode()));
    }
    const state = textOf(machine.encode());
    if (state !== states[appliedIndex])
      throw new Violation(
        property,
        `node ${actor} has applied ${appliedIndex} records and has state ${state}, expected ${states[appliedIndex]}`,
      );
  };

  return {
    property,
    started(node) {
      seen.delete(node.actor);
      check(node);
    },
    stepped: check,
  };
}

function textOf(state: Uint8Array): string {
  return Buffer.from(state).toString('latin1');
}
