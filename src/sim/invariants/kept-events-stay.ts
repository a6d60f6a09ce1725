import type { ActorId } from '../../base/index.js';
import { decodeLogBegin, type LogBegin, StreamMachine } from '../../machine/stream/index.js';
import type { ObservedReplica } from '../checks/observed-replica.js';
import { Violation } from '../checks/violation.js';
import type { CommittedHistory } from './committed-records-stay.js';
import type { Invariant } from './invariant.js';

/**
 * No node lacks a committed event that the log has not given up: a log begins,
 * on disk and for readers, no later than some committed record says; and for
 * readers of a process that runs it never begins earlier than it did.
 */
export function keptEventsStay(history: CommittedHistory): Invariant {
  const property = 'retained events stay available';
  let latest: LogBegin = StreamMachine.initial().begin;
  let seen = 0;
  const firsts = new Map<ActorId, number>();

  const follow = (): void => {
    for (; seen < history.records.length; seen++) {
      const record = history.records[seen];
      if (record?.kind !== 'log-begin') continue;
      const begin = decodeLogBegin(record.payload);
      if (begin.firstCounter > latest.firstCounter) latest = begin;
    }
  };

  const check = ({ actor, stream }: ObservedReplica): void => {
    if (stream === undefined) return;
    follow();
    const {
      group: { begin },
      first,
    } = stream;
    if (
      begin.index > latest.index ||
      begin.nextCounter > latest.firstCounter ||
      first.firstCounter > latest.firstCounter
    )
      throw new Violation(
        property,
        `the log of node ${actor} starts after record ${begin.index}, with first readable event ` +
          `${first.firstCounter}; the committed retention point is event ${latest.firstCounter}`,
      );
    const before = firsts.get(actor) ?? 0;
    if (first.firstCounter < before)
      throw new Violation(
        'the start of a stream never moves backwards',
        `the start on node ${actor} moved from ${before} to ${first.firstCounter}`,
      );
    firsts.set(actor, first.firstCounter);
  };

  return {
    property,
    started(node) {
      firsts.delete(node.actor);
      check(node);
    },
    stepped: check,
  };
}
