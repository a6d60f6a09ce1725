import type { ActorId } from '../../base/index.ts';
import { decodeLogBegin, type LogBegin, StreamMachine } from '../../state-machines/stream/index.ts';
import type { ObservedReplica } from '../checks/observed-replica.ts';
import { Violation } from '../checks/violation.ts';
import type { CommittedHistory } from './committed-records-stay.ts';
import type { Invariant } from './invariant.ts';

/**
 * No node drops a retained event: the start of its log, on disk and for readers, never passes the committed retention
 * point. Within one process, the start for readers never moves backwards.
 */
export function retainedEventsStay(history: CommittedHistory): Invariant {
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
