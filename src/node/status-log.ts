import { setTimeout as sleep } from 'node:timers/promises';
import { type ActorId, type Caller, FlotillaError, LIMITS, unrestricted } from '../base/index.js';
import type { Cluster } from '../cluster/index.js';
import { DEFAULT_STREAM, shorten } from '../event/index.js';
import type { Logger } from '../raft-group/index.js';
import type { Service, StatusEvent, Subscribed } from '../service/index.js';
import type { ClusterMember } from './cluster-member.js';

export interface StatusLogOptions {
  /** Its name; it is made where it is not there. */
  readonly stream: string;
  readonly actor: ActorId;
  readonly logger: Logger;
}

interface Waiting extends StatusEvent {
  /** It has happened so often. */
  times: number;
}

type Writer = Pick<Service, 'status' | 'streams'>;

/** What a caller has sent may be long. */
const TEXT_LENGTH = 256;

/**
 * Appends what a node has to tell to a stream, and never holds it up: what comes while some is being written waits, the
 * same from one address as one event. What is more than may wait is left out, and that is told, too.
 */
export class StatusLog {
  private readonly options: StatusLogOptions;
  private waiting = new Map<string, Waiting>();
  private leftOut = 0;
  private writer: Writer | undefined;
  private isWriting = false;
  private readonly stopped = new AbortController();

  constructor(options: StatusLogOptions) {
    this.options = options;
  }

  /** The node takes part in its cluster: from now on there is somewhere to write to. */
  start(
    writer: Writer,
    member: Pick<ClusterMember, 'onElected'> & { readonly replication: { readonly cluster: Cluster } },
  ): void {
    this.writer = writer;
    this.followMembers(member.replication.cluster);
    member.onElected((term, stream) => this.tell('leadership', 'elected', { stream, term }));
    this.writeSoon();
  }

  stop(): void {
    this.stopped.abort();
  }

  /** Returns what is told when the connection has ended. */
  connected(caller: Caller): () => void {
    this.tell('connections', 'opened', whoIs(caller));
    return () => this.tell('connections', 'closed', whoIs(caller));
  }

  /** Returns what is told when it has ended. */
  subscribed(caller: Caller, { stream, channel, group }: Subscribed): () => void {
    const data = { ...whoIs(caller), stream: stream || DEFAULT_STREAM, channel, group };
    this.tell('subscriptions', 'begun', data);
    return () => this.tell('subscriptions', 'ended', data);
  }

  /** `data` must have no secret. */
  tell(topic: string, type: string, data: Readonly<Record<string, unknown>>): void {
    const told = Object.fromEntries(
      Object.entries(data).map(([name, value]) => [
        name,
        typeof value === 'string' ? shorten(value, TEXT_LENGTH) : value,
      ]),
    );
    this.add({ topic, type, data: { time: new Date().toISOString(), node: this.options.actor, ...told }, times: 1 });
    this.writeSoon();
  }

  private add(event: Waiting): void {
    const { topic, type, data, times } = event;
    const host = String(data['address']).replace(/:\d+$/, '');
    const key = JSON.stringify([topic, type, { ...data, time: undefined, address: host }]);
    const same = this.waiting.get(key);
    if (same !== undefined) same.times += times;
    else if (this.waiting.size < LIMITS.statusEvents) this.waiting.set(key, event);
    else this.leftOut += times;
  }

  private writeSoon(): void {
    if (!this.isWriting && this.writer !== undefined) void this.writeAll(this.writer);
  }

  /** Once in a second: so many who do much can't fill a disk quickly. */
  private async writeAll(writer: Writer): Promise<void> {
    this.isWriting = true;
    const { signal } = this.stopped;
    while (!signal.aborted && this.waiting.size + this.leftOut > 0) {
      await this.writeSome(writer);
      await sleep(LIMITS.statusIntervalMs, undefined, { signal, ref: false }).catch(() => undefined);
    }
    this.isWriting = signal.aborted;
  }

  private async writeSome({ status, streams }: Writer): Promise<void> {
    const { stream, actor, logger } = this.options;
    const { waiting, leftOut } = this;
    this.waiting = new Map();
    this.leftOut = 0;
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
      const isMissing = error.code === 'NOT_FOUND' && (await this.isMade(streams, caller));
      if (isMissing || error.retryable) return this.putBack(waiting, leftOut);
      // What may be there already is not written twice.
      if (!error.uncertain) this.leftOut += leftOut + waiting.size;
      logger.warn({ stream, code: error.code, reason: error.message }, 'the status log could not be written');
    }
  }

  /** What has waited longest comes first again. */
  private putBack(waiting: Map<string, Waiting>, leftOut: number): void {
    const since = this.waiting;
    this.waiting = waiting;
    this.leftOut += leftOut;
    for (const event of since.values()) this.add(event);
  }

  private async isMade(streams: Writer['streams'], caller: Caller): Promise<boolean> {
    const { stream } = this.options;
    try {
      await streams.create(caller, { stream, settings: { maxBytes: LIMITS.statusLogBytes } });
      return true;
    } catch (error) {
      if (!(error instanceof FlotillaError)) throw error;
      // Other nodes make it, too.
      return error.code === 'ALREADY_EXISTS' || error.retryable || error.uncertain;
    }
  }

  /** Every node hears of a change; that which leads the cluster tells of it. */
  private followMembers(cluster: Cluster): void {
    let { members } = cluster.state;
    cluster.onChange((now) => {
      const before = members;
      ({ members } = now);
      if (members === before || cluster.group.role !== 'leader') return;
      for (const { actor, address, instance, isAway } of members) {
        const known = before.find((each) => each.instance === instance);
        if (known === undefined) this.tell('membership', 'joined', { member: actor, memberAddress: address });
        else if (known.isAway !== isAway)
          this.tell('membership', isAway === true ? 'away' : 'back', { member: actor, memberAddress: address });
      }
      for (const { actor, address, instance } of before)
        if (!members.some((each) => each.instance === instance))
          this.tell('membership', 'left', { member: actor, memberAddress: address });
    });
  }
}

function whoIs({ principal, address }: Caller): Readonly<Record<string, unknown>> {
  return { principal, address };
}
