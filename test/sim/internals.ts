import assert from 'node:assert/strict';
import { type ActorId, type LogIndex, logIndex, type Term } from '../../src/base/index.ts';
import {
  type Configuration,
  committedIndex,
  type IndexedConfiguration,
  isJoint,
  leaveJoint,
  RaftCore,
} from '../../src/raft/index.ts';
import { appendConfiguration } from '../../src/raft/leader.ts';
import { isQuorum } from '../../src/raft/quorum.ts';
import { ServerState } from '../../src/raft/server-state.ts';
import type { GroupParts } from '../../src/raft-group/group-parts.ts';
import { AdmissionQueue } from '../../src/raft-group/requests/admission-queue.ts';
import { Proposer } from '../../src/raft-group/requests/proposer.ts';
import { HostClock } from '../../src/sim/runtime/time.ts';
import type { Admission } from '../../src/state-machines/index.ts';
import { STREAM_KIND, type StreamCommand, type StreamMachine } from '../../src/state-machines/stream/index.ts';
import { TwoSlotFile } from '../../src/storage/disk/two-slot-file.ts';
import { GroupStore } from '../../src/storage/log/group-store.ts';
import type { GroupWrite } from '../../src/storage/log/write-queue.ts';
import type { Stream } from '../../src/stream/index.ts';

/*
 * Access to a node's internals for planting bugs. These helpers depend on private field names and assert if they
 * change.
 */

export function utcMsOf(stream: Stream): number {
  const { clock } = partsOf(stream);
  assert(clock instanceof HostClock, 'a simulated group has a simulated clock');
  return clock.utcMs();
}

export function partsOf(stream: Stream): GroupParts {
  return Reflect.get(stream.group, 'parts');
}

export function coreOf(stream: Stream): RaftCore {
  const { core } = partsOf(stream);
  assert(core instanceof RaftCore, 'a group keeps consensus in `core`');
  return core;
}

/** Whether the node is a leader that had recent contact with a majority, as of its last input. */
export function holdsLease(stream: Stream): boolean {
  const { role, self, nowMs, configuration, commitIndex, settings } = serverOf(stream);
  if (role.name !== 'leader' || role.transfer !== undefined || commitIndex < role.noopIndex) return false;
  const heardMs = (actor: ActorId): number => (actor === self ? nowMs : (role.progress.get(actor)?.lastHeardMs ?? 0));
  return isQuorum(configuration, (actor) => nowMs - heardMs(actor) < settings.electionTimeoutMs / 8);
}

export function queueOf(stream: Stream): AdmissionQueue<StreamCommand, StreamMachine> {
  const proposer: unknown = Reflect.get(stream.group, 'proposer');
  assert(proposer instanceof Proposer, 'a Raft group keeps its proposals in `proposer`');
  const queue: unknown = Reflect.get(proposer, 'queue');
  assert(queue instanceof AdmissionQueue, 'a proposer has an admission queue');
  return queue;
}

/** Installs and returns an admission object that can be patched once for all terms. Its state is reset in each term. */
export function admissionOf(stream: Stream): Admission<StreamCommand, StreamMachine> {
  const queue = queueOf(stream);
  const parts = Reflect.get(queue, 'parts');
  let inTerm = parts.kind.admission(parts.core.term);
  const admission: Admission<StreamCommand, StreamMachine> = {
    decide: (command, machine) => inTerm.decide(command, machine),
    appended: (command, index) => inTerm.appended(command, index),
    applied: (index) => inTerm.applied(index),
  };
  const renewed = (term: Term): typeof admission => {
    inTerm = STREAM_KIND.admission(term);
    return admission;
  };
  Reflect.set(queue, 'parts', { ...parts, kind: { ...parts.kind, admission: renewed } });
  Reflect.set(queue, 'admission', admission);
  return admission;
}

export function serverOf(stream: Stream): ServerState {
  const server: unknown = Reflect.get(coreOf(stream), 'server');
  assert(server instanceof ServerState, 'the core keeps its state in `server`');
  return server;
}

/** Advances a leader's commit index using the quorum of `configuration`, if `counts` accepts the resulting index. */
export function commit(
  stream: Stream,
  configuration: Configuration,
  counts: (index: LogIndex) => boolean = (index) => coreOf(stream).termAt(index) === stream.group.term,
): void {
  const core = coreOf(stream);
  const match = core.matchIndexes();
  if (match === undefined) return;
  const self = serverOf(stream).self;
  const index = committedIndex(configuration, (actor) =>
    actor === self ? core.durableIndex : (match.get(actor) ?? logIndex(0)),
  );
  if (index > core.commitIndex && counts(index)) serverOf(stream).commitIndex = index;
}

/** Makes a leader leave a joint configuration before it is committed, if `hasty` returns true. */
export function goOnAsIfCommitted(
  stream: Stream,
  hasty: (latest: IndexedConfiguration, noopIndex: LogIndex) => boolean,
): void {
  const server = serverOf(stream);
  const { role, configurations } = server;
  const { latest } = configurations;
  if (role.name !== 'leader' || !isJoint(latest.configuration) || !hasty(latest, role.noopIndex)) return;
  // Post it to the inbox, because the turn that follows creates the record.
  partsOf(stream).inbox.post(() => appendConfiguration(server, role, leaveJoint(latest.configuration)));
}

export function markEarly(store: unknown): void {
  assert(store instanceof GroupStore);
  const marker: unknown = Reflect.get(store, 'marker');
  assert(marker instanceof TwoSlotFile);
  const write = store.write.bind(store);
  store.write = async (request: GroupWrite) => {
    const last = request.records.at(-1);
    if (last !== undefined)
      marker.writeUnsynced({ ...marker.current, index: last.index, term: last.term, checksum: last.checksum });
    await write(request);
  };
}
