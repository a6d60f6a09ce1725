import { setImmediate } from 'node:timers/promises';
import { ignoreFailure, type LogIndex } from '../../base/index.ts';
import type { ReadPart, ReadSink } from './read-request.ts';
import type { ReadParts } from './stepwise-read.ts';

/** The confirmation came from another leader, which may have acknowledged more. */
const DEPOSED = Symbol('deposed');

/**
 * Runs a read up to the leader's commit index while a majority confirms the leadership, instead of afterwards. Nothing
 * is sent before that. Resolves with false, having sent nothing, if the read must start again.
 */
export function readEarly(
  { stream: { group }, sink, reader }: ReadParts,
  electionWaitMs: number | undefined,
  read: (end: LogIndex, sink: ReadSink) => Promise<void>,
): Promise<boolean> | undefined {
  const { term, commitIndex } = group;
  if (!group.isEstablishedLeader || group.state.appliedIndex < commitIndex) return undefined;
  if (group.membership.voters.length === 1) return undefined;
  const confirmed = reader.workAhead(async () => {
    await group.confirmReadIndex(electionWaitMs);
    if (group.term !== term || !group.isEstablishedLeader) throw DEPOSED;
  });
  if (confirmed === undefined) return undefined;
  const held = new HeldSink(sink, confirmed);
  // The request for the confirmation leaves the process at the end of this event loop iteration.
  return setImmediate()
    .then(() => read(commitIndex, held))
    .finally(() => held.opening)
    .then(
      () => true,
      (error: unknown) => (error === DEPOSED ? false : Promise.reject(error)),
    );
}

/** Keeps the start of a read until the confirmation, and makes the next part wait for it. */
class HeldSink implements ReadSink {
  /** Undefined once the read is confirmed. */
  opening: Promise<void> | undefined;
  readonly encoded: ReadSink['encoded'];
  private readonly sink: ReadSink;
  private started: ReadPart | undefined;

  constructor(sink: ReadSink, confirmed: Promise<void>) {
    const { encoded } = sink;
    this.sink = sink;
    this.encoded = encoded && { format: encoded.format, send: (events) => this.once(() => encoded.send(events)) };
    this.opening = confirmed.then(() => {
      this.opening = undefined;
      return this.started && sink.send(this.started);
    });
    this.opening.catch(ignoreFailure);
  }

  send(part: ReadPart): Promise<void> | undefined {
    if (this.opening === undefined || part.kind !== 'started') return this.once(() => this.sink.send(part));
    this.started = part;
    return undefined;
  }

  whenOpen(): Promise<void> | undefined {
    return this.sink.whenOpen?.();
  }

  private once(send: () => Promise<void> | undefined): Promise<void> | undefined {
    return this.opening === undefined ? send() : this.opening.then(send);
  }
}
