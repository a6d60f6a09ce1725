import assert from 'node:assert/strict';
import type { Stream } from '../../src/stream/index.ts';
import {
  admissionOf,
  commit,
  coreOf,
  goOnAsIfCommitted,
  holdsLease,
  markEarly,
  partsOf,
  serverOf,
  utcMsOf,
} from './internals.ts';
import type { Planted } from './planted-bug.ts';
import { PLANTED_CONDITION_BUGS } from './planted-condition-bugs.ts';
import { PLANTED_COPY_BUGS } from './planted-copy-bugs.ts';
import { PLANTED_ERASURE_BUGS } from './planted-erasure-bugs.ts';
import { PLANTED_GROUP_BUGS } from './planted-group-bugs.ts';
import { PLANTED_PRODUCER_BUGS } from './planted-producer-bugs.ts';
import { PLANTED_QUARANTINE_BUGS } from './planted-quarantine-bugs.ts';
import { PLANTED_READ_BUGS } from './planted-read-bugs.ts';
import { PLANTED_SNAPSHOT_BUGS } from './planted-snapshot-bugs.ts';
import { PLANTED_STALE_FILE_BUGS } from './planted-stale-file-bugs.ts';

/** Turns every settings change into an age limit. Other limits would delete the events first, and hide a clock bug. */
function retainByAgeOnly(stream: Stream): void {
  const change = stream.changeSettings.bind(stream);
  stream.changeSettings = () => change({ maxAgeMs: 3000 });
}

/** Well-known Raft and storage bugs, injected one at a time. The simulator must detect every one. */
export const PLANTED_BUGS: Readonly<Record<string, Planted>> = {
  /** Section 3.6.2, figure 3.7: omits the rule that a leader counts replicas only for entries of its own term. */
  'an entry of an old term is committed by counting replicas': {
    foundWith: 5,
    bug: { afterInput: (stream) => commit(stream, coreOf(stream).configuration, () => true) },
  },
  'the vote is not persisted': {
    foundWith: 2,
    bug: {
      storing: (requests) =>
        requests.map((request) =>
          request.hardState === undefined
            ? request
            : { ...request, hardState: { term: request.hardState.term, vote: undefined } },
        ),
    },
  },
  'the term is not persisted': {
    foundWith: 2,
    bug: {
      storing: (requests) =>
        requests.map(({ hardState, ...request }) =>
          hardState?.vote === undefined ? request : { ...request, hardState },
        ),
    },
  },
  'the vote is sent before it is durable': {
    foundWith: 1,
    bug: {
      started(stream) {
        serverOf(stream).durability.hold = (outbound) => outbound;
      },
    },
  },
  'entries are acknowledged before they are durable': {
    foundWith: 1,
    bug: {
      started(stream) {
        const { durability, log } = serverOf(stream);
        Object.defineProperty(durability, 'durableIndex', { get: () => log.lastIndex, set: () => undefined });
      },
    },
  },
  /** A delayed duplicate append truncates later entries. */
  'every append truncates': {
    foundWith: 1,
    bug: {
      beforeStep(stream, { message }) {
        const { log } = serverOf(stream);
        Reflect.deleteProperty(log, 'matches');
        if (message.type !== 'append') return;
        const matches = log.matches.bind(log);
        log.matches = (index, term) => index === message.previousIndex && matches(index, term);
      },
    },
  },
  /** A follower acknowledges the end of its log, whether or not it matches the leader's. */
  'matchIndex is taken from the last index': {
    foundWith: 12,
    bug: {
      sending(stream, packet) {
        const { message } = packet;
        if (message.type !== 'append-result' || !message.accepted) return packet;
        return { ...packet, message: { ...message, index: coreOf(stream).durableIndex } };
      },
    },
  },
  'a heartbeat commits more than the follower is known to hold': {
    foundWith: 6,
    bug: {
      sending(stream, packet) {
        const { message } = packet;
        return message.type === 'heartbeat'
          ? { ...packet, message: { ...message, commitIndex: stream.group.commitIndex } }
          : packet;
      },
      beforeStep(stream, { message }) {
        // The receiver accepts the commit index, up to the end of its log.
        if (message.type === 'heartbeat')
          Object.assign(message, { commitIndex: Math.min(message.commitIndex, stream.group.tail.index) });
      },
    },
  },
  /** Section 4.1: a new leader treats the configuration that it inherited as committed. */
  'membership changes before an entry of the current term is committed': {
    foundWith: 9,
    bug: { afterInput: (stream) => goOnAsIfCommitted(stream, ({ index }, noopIndex) => index < noopIndex) },
  },
  /** The leader leaves a joint configuration before it is committed. */
  'two membership changes run concurrently': {
    foundWith: 3,
    bug: { afterInput: (stream) => goOnAsIfCommitted(stream, () => true) },
  },
  'a learner counts toward the quorum': {
    foundWith: 3,
    bug: {
      afterInput(stream) {
        const { voters, learners } = stream.group.membership;
        commit(stream, { voters: [...voters, ...learners], outgoing: [], learners: [] });
      },
    },
  },
  /** Section 4.3: commits ignore the outgoing voters. */
  'a joint configuration ignores the outgoing voters': {
    foundWith: 3,
    bug: { afterInput: (stream) => commit(stream, { ...stream.group.membership, outgoing: [] }) },
  },
  'a candidate with an outdated log gets the vote': {
    foundWith: 12,
    bug: {
      started(stream) {
        serverOf(stream).log.isUpToDate = () => true;
      },
    },
  },
  /** Section 9.6: a server that was isolated can depose a healthy leader. */
  'a pre-vote is granted while a leader is active': {
    foundWith: 1,
    bug: {
      started(stream) {
        serverOf(stream).hasRecentLeader = () => false;
      },
    },
  },
  /** Section 6.4, first step: a new leader does not know the commit index yet. */
  'reads are confirmed before the no-op is committed': {
    foundWith: 4,
    bug: {
      afterInput(stream) {
        const { role, commitIndex } = serverOf(stream);
        if (role.name === 'leader') for (const read of role.reads) read.index ??= commitIndex;
      },
    },
  },
  /** Section 6.4, second step: another leader may have been elected in the meantime. */
  'a leader confirms reads without a majority': {
    foundWith: 55,
    bug: {
      started(stream) {
        const ask = stream.group.confirmReadIndex.bind(stream.group);
        stream.group.confirmReadIndex = () =>
          stream.group.commitIndex >= (coreOf(stream).noopIndex ?? Number.POSITIVE_INFINITY)
            ? Promise.resolve(stream.group.commitIndex)
            : ask();
      },
    },
  },
  /** Section 6.4.1: the lease is checked against the time of the last input, which is stale after a pause. */
  'a leader that wakes from a pause trusts its lease': {
    foundWith: 11,
    bug: {
      started(stream) {
        const ask = stream.group.confirmReadIndex.bind(stream.group);
        stream.group.confirmReadIndex = () => (holdsLease(stream) ? Promise.resolve(stream.group.commitIndex) : ask());
      },
    },
  },
  /** After a crash between the marker write and the log write, the log appears to have lost its tail. */
  'the marker is ahead of the log': {
    foundWith: 23,
    bug: {
      started(_, storage) {
        const stores: unknown = Reflect.get(storage, 'stores');
        assert(stores instanceof Map);
        for (const store of stores.values()) markEarly(store);
      },
    },
  },
  ...PLANTED_SNAPSHOT_BUGS,
  /** The leader deletes events on the basis of an uncommitted record. */
  'the start of the log advances before its record is committed': {
    foundWith: 9,
    bug: {
      started(stream) {
        const admission = admissionOf(stream);
        const appended = admission.appended.bind(admission);
        admission.appended = (command, place) => {
          appended(command, place);
          // Post it to the inbox, so that it runs once the record is in the log.
          if (command.kind === 'log-begin') partsOf(stream).inbox.post(() => stream.group.state.advance(place.index));
        };
      },
    },
  },
  ...PLANTED_CONDITION_BUGS,
  ...PLANTED_COPY_BUGS,
  ...PLANTED_ERASURE_BUGS,
  ...PLANTED_GROUP_BUGS,
  ...PLANTED_PRODUCER_BUGS,
  ...PLANTED_READ_BUGS,
  ...PLANTED_QUARANTINE_BUGS,
  ...PLANTED_STALE_FILE_BUGS,
  /** Public ids are accepted as proof of identity. */
  'an outsider is accepted as a member': { foundWith: 8, bug: { acceptsOutsiders: true } },
  /** The leader expires events by its own clock without checking the other voters' clocks. */
  'a leader expires events by its own clock': {
    foundWith: 4,
    bug: {
      started(stream) {
        retainByAgeOnly(stream);
        // Few seeds put the leader's clock ahead at the right moment, so add an offset here.
        stream.group.time.reachedMs = () => utcMsOf(stream) + 60_000;
      },
    },
  },
  'a leader timestamps events by its own clock': {
    foundWith: 173,
    bug: {
      started(stream) {
        retainByAgeOnly(stream);
        stream.group.time.stamp = () => ({ timestampMs: utcMsOf(stream), appendedMs: utcMsOf(stream) });
      },
    },
  },
};
