import { setTimeout as sleep } from 'node:timers/promises';
import type { Caller } from '../../base/index.ts';
import { type ActorId, FlotillaError, type GroupId, hasCode, LIMITS } from '../../base/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import { IndexNotReady } from '../../stream/index.ts';
import type { RelayedCalls } from './relayed-calls.ts';
import { findStream, NoLocalReplicaError, type Streams } from './streams.ts';

const LEADER = OPERATIONS.findLeader.relayName;

/** Forwards a call to the stream's leader if this node has no replica, or lacks its index. */
export class LeaderLocator {
  private readonly calls: RelayedCalls;
  /** Cached only briefly, because this node is not notified of leader changes. */
  private readonly leaders = new Map<GroupId, Promise<ActorId>>();

  constructor(streams: Streams, calls: RelayedCalls) {
    this.calls = calls;
    calls.register(LEADER, async (_, relay) => {
      const { group } = await findStream(streams, relay.call.request as string);
      await relay.send(group.leader);
    });
  }

  /**
   * Runs `here`. If that fails because this node has no replica or index, calls `remote` to forward the request. A
   * call is forwarded at most once.
   */
  async run<Result>(
    caller: Caller,
    here: () => Promise<Result>,
    remote: (to: ActorId, missing?: NoLocalReplicaError) => Promise<Result>,
  ): Promise<Result> {
    try {
      return await here();
    } catch (error) {
      return await this.forwardAfter(error, caller, remote);
    }
  }

  /** The second half of {@link run}. Rejects with `error` if another node cannot do better. */
  async forwardAfter<Result>(
    error: unknown,
    caller: Caller,
    remote: (to: ActorId, missing?: NoLocalReplicaError) => Promise<Result>,
  ): Promise<Result> {
    if (caller.via !== undefined) throw error;
    if (error instanceof IndexNotReady && error.forwardTo !== undefined) return await remote(error.forwardTo);
    if (!(error instanceof NoLocalReplicaError)) throw error;
    return await this.atLeader(caller, error, (to) => remote(to, error));
  }

  /** Retries on NOT_LEADER, which is safe because a deposed or transferring leader has not executed the call. */
  private async atLeader<Result>(
    caller: Caller,
    stream: NoLocalReplicaError,
    ask: (leader: ActorId) => Promise<Result>,
  ): Promise<Result> {
    for (const endMs = performance.now() + LIMITS.transferMs; ; await sleep(LIMITS.clientBackoffMinMs)) {
      try {
        return await ask(await this.leaderOf(caller, stream));
      } catch (error) {
        const isOver = performance.now() > endMs;
        if (isOver || !hasCode(error, 'NOT_LEADER')) throw error;
        this.leaders.delete(stream.group);
      }
    }
  }

  /** Returns the leader or, if none is known, a responsive replica, which can serve reads and rejects other calls. */
  leaderOf(caller: Caller, stream: NoLocalReplicaError): Promise<ActorId> {
    const { group } = stream;
    return this.leaders.getOrInsertComputed(group, () => {
      setTimeout(() => this.leaders.delete(group), LIMITS.leaderKnownMs).unref();
      // DATA_LOSS means that the stream's only replica is quarantined.
      return this.askFor(caller, stream, stream.holders).catch((error: unknown) =>
        hasCode(error, 'DATA_LOSS') ? Promise.reject(error) : this.askFor(caller, stream, stream.others),
      );
    });
  }

  /**
   * Asks the replicas for the leader. Only a node that names itself is trusted immediately, because followers keep
   * naming an unresponsive leader for a while and a call to it would hang.
   *
   * Followers are polled while any replica has yet to respond. They are trusted once an election has had time to
   * finish, since the leader may be unreachable only from this node.
   */
  private async askFor(
    caller: Caller,
    { stream, message }: NoLocalReplicaError,
    holders: readonly ActorId[],
  ): Promise<ActorId> {
    const over = new AbortController();
    const { signal } = over;
    const call = { name: LEADER, request: stream };
    const named = new Map<ActorId, ActorId | undefined>();
    const pending = new Set(holders);
    const ask = async (holder: ActorId): Promise<ActorId | undefined> => {
      try {
        const leader = (await this.calls.call(holder, caller, call, signal)) as ActorId | undefined;
        named.set(holder, leader);
        return leader;
      } finally {
        pending.delete(holder);
        if (pending.size === 0) over.abort();
      }
    };
    const believedFromMs = performance.now() + LIMITS.leaderHintDistrustMs;
    const untilBelieved = async (holder: ActorId): Promise<ActorId> => {
      for (; ; await sleep(LIMITS.leaderPollMs, undefined, { signal })) {
        const leader = await ask(holder);
        if (leader === holder || (leader !== undefined && performance.now() >= believedFromMs)) return leader;
      }
    };
    try {
      return await Promise.any(holders.map(untilBelieved));
    } catch (cause) {
      const [best] = [...named.values(), ...named.keys()].filter((actor) => actor !== undefined);
      if (best !== undefined) return best;
      if (cause instanceof AggregateError && hasCode(cause.errors[0], 'DATA_LOSS')) throw cause.errors[0];
      throw new FlotillaError('NO_LEADER', `${message}; none of them can be reached from here`, { cause });
    } finally {
      over.abort();
    }
  }
}
