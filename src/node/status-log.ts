import { setTimeout as sleep } from 'node:timers/promises';
import { type ActorId, type Caller, FlotillaError, ignoreFailure, LIMITS, unrestricted } from '../base/index.ts';
import type { Cluster } from '../cluster/index.ts';
import { DEFAULT_STREAM, shorten } from '../event/index.ts';
import type { Logger } from '../raft-group/index.ts';
import type { Service, StatusEvent, Subscribed } from '../service/index.ts';
import type { ClusterMember } from './cluster-member.ts';

export interface StatusLogOptions {
  /** The name of the stream, which is created if it does not exist. */
  readonly stream: string;
  readonly actor: ActorId;
  readonly logger: Logger;
}

interface PendingEvent extends StatusEvent {
  /** The number of identical events merged into this one. */
  times: number;
}

type Writer = Pick<Service, 'status' | 'streams'>;

/** The maximum length of a string value, since callers control some of them. */
const TEXT_LENGTH = 256;

/**
 * Appends a node's status events to a stream without ever blocking the node. Events are buffered during a write, and
 * identical ones from the same host are merged. If the buffer is full, events are dropped and their number is recorded.
 */
export class StatusLog {
  private readonly options: StatusLogOptions;
  private waiting = new Map<string, PendingEvent>();
  private dropped = 0;
  private writer: Writer | undefined;
  private isWriting = false;
  private readonly stopped = new AbortController();

  constructor(options: StatusLogOptions) {
    this.options = options;
  }

  /** Starts writing. Called once the node has joined its cluster. */
  start(
    writer: Writer,
    member: Pick<ClusterMember, 'onElected' | 'onErased'> & { readonly replication: { readonly cluster: Cluster } },
  ): void {
    this.writer = writer;
    this.followMembers(member.replication.cluster);
    member.onElected((term, stream) => this.record('leadership', 'elected', { stream, term }));
    member.onErased(({ id, events, copies, account, reason }, stream) =>
      this.record('erasures', 'erased', { stream, id, events, copies, account, reason }),
    );
    this.writeSoon();
  }

  stop(): void {
    this.stopped.abort();
  }

  /** Records a new connection. Returns a function to call when it closes. */
  connected(caller: Caller): () => void {
    this.record('connections', 'opened', whoIs(caller));
    return () => this.record('connections', 'closed', whoIs(caller));
  }

  /** Records a new subscription. Returns a function to call when it ends. */
  subscribed(caller: Caller, { stream, channel, group }: Subscribed): () => void {
    const data = { ...whoIs(caller), stream: stream || DEFAULT_STREAM, channel, group };
    this.record('subscriptions', 'begun', data);
    return () => this.record('subscriptions', 'ended', data);
  }

  /** Records an event. `data` must not contain secrets. */
  record(topic: string, type: string, data: Readonly<Record<string, unknown>>): void {
    const fields = Object.fromEntries(
      Object.entries(data).map(([name, value]) => [
        name,
        typeof value === 'string' ? shorten(value, TEXT_LENGTH) : value,
      ]),
    );
    this.add({ topic, type, data: { time: new Date().toISOString(), node: this.options.actor, ...fields }, times: 1 });
    this.writeSoon();
  }

  private add(event: PendingEvent): void {
    const { topic, type, data, times } = event;
    const host = String(data['address']).replace(/:\d+$/, '');
    const key = JSON.stringify([topic, type, { ...data, time: undefined, address: host }]);
    const same = this.waiting.get(key);
    if (same !== undefined) same.times += times;
    else if (this.waiting.size < LIMITS.statusEvents) this.waiting.set(key, event);
    else this.dropped += times;
  }

  private writeSoon(): void {
    if (!this.isWriting && this.writer !== undefined) void this.writeAll(this.writer);
  }

  /** Writes at most once per second, so that many busy clients cannot fill the disk quickly. */
  private async writeAll(writer: Writer): Promise<void> {
    this.isWriting = true;
    const { signal } = this.stopped;
    while (!signal.aborted && this.waiting.size + this.dropped > 0) {
      await this.writeSome(writer);
      await sleep(LIMITS.statusIntervalMs, undefined, { signal, ref: false }).catch(ignoreFailure);
    }
    this.isWriting = signal.aborted;
  }

  private async writeSome({ status, streams }: Writer): Promise<void> {
    const { stream, actor, logger } = this.options;
    const { waiting, dropped: leftOut } = this;
    this.waiting = new Map();
    this.dropped = 0;
    const events = [...waiting.values()].map(({ times, data, ...event }) => ({
      ...event,
      data: times === 1 ? data : { ...data, times },
    }));
    if (leftOut > 0) events.push({ topic: 'left-out', type: 'left-out', data: { node: actor, count: leftOut } });
    const caller = unrestricted(`actor ${actor}`);
    try {
      await status.write(caller, { stream, actor, events });
    } catch (error) {
      if (!(error instanceof FlotillaError)) throw error;
      const isMissing = error.code === 'NOT_FOUND' && (await this.ensureStream(streams, caller));
      if (isMissing || error.retryable) return this.putBack(waiting, leftOut);
      // If the outcome is unknown, the events may have been written, so they are neither retried nor counted as
      // dropped.
      if (!error.uncertain) this.dropped += [...waiting.values()].reduce((sum, { times }) => sum + times, leftOut);
      logger.warn({ stream, code: error.code, reason: error.message }, 'the status log could not be written');
    }
  }

  /** Puts events back in the queue, ahead of newer events. */
  private putBack(waiting: Map<string, PendingEvent>, leftOut: number): void {
    const since = this.waiting;
    this.waiting = waiting;
    this.dropped += leftOut;
    for (const event of since.values()) this.add(event);
  }

  private async ensureStream(streams: Writer['streams'], caller: Caller): Promise<boolean> {
    const { stream } = this.options;
    try {
      await streams.create(caller, { stream, settings: { maxBytes: LIMITS.statusLogBytes, keepUnfinished: false } });
      return true;
    } catch (error) {
      if (!(error instanceof FlotillaError)) throw error;
      // Other nodes may be creating it concurrently.
      return error.code === 'ALREADY_EXISTS' || error.retryable || error.uncertain;
    }
  }

  /** Records membership changes. Every node sees them, but only the leader of group 0 records them. */
  private followMembers(cluster: Cluster): void {
    let { members } = cluster.state;
    cluster.onChange((now) => {
      const before = members;
      ({ members } = now);
      if (members === before || cluster.group.role !== 'leader') return;
      for (const { actor, address, instance, isAway } of members) {
        const known = before.find((each) => each.instance === instance);
        if (known === undefined) this.record('membership', 'joined', { member: actor, memberAddress: address });
        else if (known.isAway !== isAway)
          this.record('membership', isAway === true ? 'away' : 'back', { member: actor, memberAddress: address });
      }
      for (const { actor, address, instance } of before)
        if (!members.some((each) => each.instance === instance))
          this.record('membership', 'left', { member: actor, memberAddress: address });
    });
  }
}

function whoIs({ principal, address }: Caller): Readonly<Record<string, unknown>> {
  return { principal, address };
}
