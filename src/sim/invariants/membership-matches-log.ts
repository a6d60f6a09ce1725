import type { ActorId } from '../../base/index.ts';
import { decodeMembership } from '../../codecs/index.ts';
import type { ObservedReplica } from '../checks/observed-replica.ts';
import { Violation } from '../checks/violation.ts';
import type { Invariant } from './invariant.ts';

/** A node's membership equals the last configuration in its log, whether it replayed the log or used a snapshot. */
export function membershipMatchesLog(): Invariant {
  const property = 'membership matches the log';
  /** The index of each node's last configuration record, or 0 if it has none. */
  const lastAt = new Map<ActorId, number>();

  const check = ({ actor, records, changedFrom, group }: ObservedReplica): void => {
    if (group === undefined || changedFrom === Number.POSITIVE_INFINITY) return;
    const before = lastAt.get(actor) ?? 0;
    const from = before >= changedFrom ? 0 : changedFrom - 1;
    const found = records.findLastIndex((record, position) => position >= from && record.kind === 'configuration') + 1;
    const last = found > 0 ? found : before >= changedFrom ? 0 : before;
    lastAt.set(actor, last);
    const record = records[last - 1];
    if (record === undefined) return;
    const { voters, outgoing, learners } = decodeMembership(record.payload);
    const { membership } = group;
    if (`${voters}/${outgoing}/${learners}` !== `${membership.voters}/${membership.outgoing}/${membership.learners}`)
      throw new Violation(
        property,
        `node ${actor} has voters ${membership.voters}, but record ${last} of its log lists ${voters}`,
      );
  };

  return {
    property,
    started(node) {
      lastAt.delete(node.actor);
      check(node);
    },
    stepped: check,
  };
}
