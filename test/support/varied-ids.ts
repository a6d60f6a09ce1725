/**
 * Importing this module gives a past to the streams of this process's nodes with actor ids from `FIRST_ACTOR`. Their
 * leader writes the records that several receiving nodes and a restore would have left, at the cost of neither.
 */
import { randomBytes } from 'node:crypto';
import { counter } from '../../src/base/index.ts';
import { encodeAncestry } from '../../src/state-machines/stream/index.ts';
import { type Stream, StreamHost } from '../../src/stream/index.ts';
import { FIRST_ACTOR, GAP } from './ids.ts';

const NODES_MAX = 9;
const RECEIVERS = 3;

const { add } = StreamHost.prototype;
StreamHost.prototype.add = function (hosted) {
  const stream = add.call(this, hosted);
  if (stream.group.self >= FIRST_ACTOR && stream.group.self < FIRST_ACTOR + NODES_MAX) {
    rotateReceivers(stream);
    addGap(stream);
  }
  return stream;
};

/** Stores each client batch as if the next of three nodes had received and forwarded it. */
function rotateReceivers({ group }: Stream): void {
  const queue = group['proposer']['queue'];
  const { appended } = queue;
  let batches = 0;
  queue.appended = (proposal, position) => {
    const { command } = proposal;
    if (command.kind === 'events' && command.eventCount > 0 && !command.isOwn)
      Object.assign(command, { actor: FIRST_ACTOR + (++batches % RECEIVERS) });
    appended.call(queue, proposal, position);
  };
}

/** Follows the first record of events with the record that a restore appends. */
function addGap({ group }: Stream): void {
  const proposer = group['proposer'];
  const { core, log, clock } = proposer['parts'];
  const append = proposer['append'];
  proposer['append'] = (...parameters) => {
    append.apply(proposer, parameters);
    const gapStart = log.tail.nextCounter;
    if (gapStart === 1 || gapStart > GAP) return;
    if (core.propose(clock.nowMs()) === undefined) return;
    const payload = encodeAncestry({ parents: [randomBytes(16).toString('hex')], gapStart });
    const header = { term: core.term, firstCounter: counter(gapStart + GAP), eventCount: 0 };
    log.seal({ kind: 'ancestry', payloadBytes: payload.byteLength, ...header }, (target) => target.set(payload));
  };
}
