import {
  type ActorId,
  FlotillaError,
  type GroupId,
  type Member,
  type NodeInstance,
  type Random,
} from '../../base/index.ts';
import { type Cluster, type MemberReport, Replication, type ReplicationOptions } from '../../cluster/index.ts';
import type { ClockMessage, LogRecord } from '../../codecs/index.ts';
import { ActiveVersion } from '../../operations/index.ts';
import { mayReceive, maySend } from '../../peer/index.ts';
import type { Message } from '../../raft/index.ts';
import type { Clock, ClockChecks, LinkState, Logger } from '../../raft-group/index.ts';
import type { Proposed } from '../../state-machines/index.ts';
import { forwardedBatchOf } from '../../state-machines/stream/index.ts';
import {
  DEFAULT_GROUP,
  type IndexTransport,
  type NodeTransport,
  type Stream,
  type SubmittedBatch,
} from '../../stream/index.ts';
import type { EventQueue, Schedule } from './time.ts';

/** A machine that runs one node's successive processes. */
export class Host {
  /** The identity that the node presents to its peers. */
  readonly identity: MemberReport;
  process: Process | undefined;
  /** The process is paused until this time, as if it were stopped or its event loop were blocked. */
  pausedUntilMs = 0;

  constructor(identity: MemberReport) {
    this.identity = identity;
  }

  get actor(): ActorId {
    return this.identity.actor;
  }

  /** The stream `default`, while a process is running it. */
  get stream(): Stream | undefined {
    return this.process?.stream;
  }
}

/** Runs processes one at a time from the event queue, and tracks which one ran last. */
export class ProcessScheduler {
  /** The number of inputs that processes have handled. */
  steps = 0;
  private readonly queue: EventQueue;
  /** The host whose process handled the current event. */
  private touched: Host | undefined;

  constructor(queue: EventQueue) {
    this.queue = queue;
  }

  /** Returns a process's scheduler. Callbacks are postponed while its host is paused, and dropped once it is dead. */
  scheduleOf(host: Host, process: { readonly isAlive: boolean }): Schedule {
    return (delayMs, run) => {
      const attempt = (): void => {
        if (!process.isAlive) return;
        if (host.pausedUntilMs > this.queue.nowMs) {
          this.queue.at(host.pausedUntilMs, attempt);
          return;
        }
        this.touched = host;
        this.steps++;
        run();
      };
      this.queue.after(delayMs, attempt);
    };
  }

  /** Delivers an input to a host's process as soon as it can run. The input is dropped if the process dies first. */
  inputAfter(delayMs: number, host: Host, input: (process: Process) => void): void {
    const { process } = host;
    process?.schedule(delayMs, () => input(process));
  }

  /** Returns and clears the host whose process handled the last event. */
  takeTouched(): Host | undefined {
    const { touched } = this;
    this.touched = undefined;
    return touched;
  }
}

/** A Raft message between two nodes, including the records of an append. */
export interface Packet {
  readonly from: ActorId;
  /** The sender's full identity, since actor ids can be reused. */
  readonly identity: NodeInstance;
  readonly to: ActorId;
  /** The intended receiver's instance. Another node with the same actor id would have rejected the link. */
  readonly wanted: string;
  readonly group: GroupId;
  readonly message: Message;
  readonly records: readonly LogRecord[];
}

/** A node-level heartbeat, which replaces the heartbeats of all quiesced Raft groups. */
export interface NodeHeartbeat extends Pick<Packet, 'from' | 'identity' | 'to' | 'wanted'> {
  readonly message: undefined;
}

/** Any message between nodes. */
export type NodeMessage = Packet | NodeHeartbeat;

/** A batch that is being forwarded to the stream's leader. */
export interface ForwardedBatch {
  readonly group: GroupId;
  readonly batch: SubmittedBatch;
}

/** A process's connections to its peers. Any message may be lost. */
export interface ProcessLinks {
  /** Returns false if the link is known to be down. */
  send(envelope: NodeMessage): boolean;
  sendClockMessage(to: ActorId, message: ClockMessage): void;
  forward(to: ActorId, batch: ForwardedBatch): Promise<Proposed>;
  /** Omitted if replicas catch up through appends alone. */
  readonly copyLog?: NodeTransport['copyLog'];
  /** Omitted if every replica indexes its own log. */
  readonly fetchIndex?: IndexTransport['fetchIndex'] | undefined;
  /** Omitted if every node has every stream. */
  readonly confirmsRemoval?: ReconcilingLinks['confirmsRemoval'];
}

type ReconcilingLinks = Parameters<Replication['reconcile']>[0]['links'];

export interface ProcessOptions
  extends Pick<ReplicationOptions, 'settings' | 'cacheBytes' | 'hosted' | 'logCopyBacklogBytes'> {
  readonly host: Host;
  readonly scheduler: ProcessScheduler;
  readonly clockOn: (schedule: Schedule) => Clock;
  readonly clockChecks: ClockChecks;
  readonly random: Random;
  /** The cluster's founding members. If undefined, no reconcilers run. */
  readonly founding: { readonly clusterId: string; readonly members: readonly Member[] } | undefined;
  /** See `ReconcilingOptions`. */
  readonly replaceAfterMs?: number | undefined;
  readonly links: ProcessLinks;
  readonly onUnknownGroup: (group: GroupId) => void;
  /** Called once if the process must stop or cannot start. */
  readonly onFailed: (error: unknown) => void;
}

const SILENT: Logger = {
  debug: () => undefined,
  info: () => undefined,
  warn: () => undefined,
  error: () => undefined,
};

/** One run of the server's code on a host, from start to crash. It includes everything except the network servers. */
export class Process {
  isAlive = true;
  readonly schedule: Schedule;
  readonly clock: Clock;
  private replication: Replication | undefined;
  private storage: ReplicationOptions['storage'] | undefined;
  /** The last reported link state of each peer. */
  private readonly peers = new Map<ActorId, { readonly identity: MemberReport; readonly state: LinkState }>();
  private readonly options: ProcessOptions;
  private hasFailed = false;

  constructor(options: ProcessOptions) {
    this.options = options;
    this.schedule = options.scheduler.scheduleOf(options.host, this);
    this.clock = options.clockOn(this.schedule);
  }

  get host(): Host {
    return this.options.host;
  }

  /** The process's Raft groups. Undefined before {@link loadGroups}. */
  get part(): Replication | undefined {
    return this.replication;
  }

  get groups(): Replication['groups'] | undefined {
    return this.replication?.groups;
  }

  get cluster(): Cluster | undefined {
    return this.replication?.cluster;
  }

  get streams(): Replication['streams'] | undefined {
    return this.replication?.streams;
  }

  /** The stream `default`. */
  get stream(): Stream | undefined {
    return this.streams?.get(DEFAULT_GROUP);
  }

  /** Loads all stored Raft groups. They stay idle until {@link start}. */
  loadGroups(storage: ReplicationOptions['storage']): Replication {
    const replication = new Replication({
      ...this.options,
      self: this.host.identity,
      storage,
      transport: this.transport(),
      indexTransport: this.indexTransport(),
      clock: this.clock,
      activeVersion: new ActiveVersion(this.host.identity.versions.highest),
      onFatal: (error) => this.fail(error),
    });
    this.replication = replication;
    this.storage = storage;
    return replication;
  }

  start(): void {
    const { founding, replaceAfterMs, links } = this.options;
    this.replication?.start();
    if (founding === undefined) return;
    const removalCheck = links.confirmsRemoval === undefined ? {} : { confirmsRemoval: links.confirmsRemoval };
    const heard = { isLinkedWith: (node: NodeInstance) => this.isLinkedWith(node), callers: () => this.callers() };
    this.replication?.reconcile({ founding, replaceAfterMs, links: { ...heard, ...removalCheck }, logger: SILENT });
  }

  // Input from peers

  receive(envelope: NodeMessage): void {
    const { groups } = this;
    if (groups === undefined || envelope.wanted !== this.host.identity.instance) return;
    const { from, identity, message } = envelope;
    groups.onHeard(from);
    if (message !== undefined && mayReceive(message, identity, groups.configuredNode(envelope.group, from)))
      groups.onMessage(from, envelope.group, message, envelope.records);
  }

  linkChanged(identity: MemberReport, state: LinkState): void {
    this.peers.set(identity.actor, { identity, state });
    this.groups?.onLink(identity.actor, state);
    this.replication?.peerCalled();
  }

  isLinkedWith({ actor, instance }: NodeInstance): boolean {
    const peer = this.peers.get(actor);
    return peer?.state === 'open' && peer.identity.instance === instance;
  }

  callers(): MemberReport[] {
    return [...this.peers.values()].filter(({ state }) => state === 'open').map(({ identity }) => identity);
  }

  // Termination

  fail(error: unknown): void {
    if (this.hasFailed || !this.isAlive) return;
    this.hasFailed = true;
    this.replication?.stop();
    this.options.onFailed(error);
  }

  /** Stops gracefully, flushing and closing the storage. */
  async stop(): Promise<void> {
    this.replication?.stop();
    await this.storage?.close();
  }

  /** Stops as if by SIGKILL. No pending callback runs. */
  kill(): void {
    this.isAlive = false;
  }

  private indexTransport(): IndexTransport | undefined {
    const { fetchIndex } = this.options.links;
    if (fetchIndex === undefined) return undefined;
    return {
      fetchIndex: async (from, request, signal) => {
        if (this.peers.get(from)?.state === 'open') return await fetchIndex(from, request, signal);
        throw new FlotillaError('UNREACHABLE', `the link to actor ${from} is down`);
      },
    };
  }

  private transport(): NodeTransport {
    const { links } = this.options;
    const { identity } = this.host;
    const envelope = (peer: MemberReport) => ({
      from: identity.actor,
      identity,
      to: peer.actor,
      wanted: peer.instance,
    });
    const openTo = (to: ActorId): MemberReport | undefined => {
      const peer = this.peers.get(to);
      return this.isAlive && peer?.state === 'open' ? peer.identity : undefined;
    };
    return {
      send: (to, group, message, records) => {
        const peer = openTo(to);
        if (peer === undefined || !maySend(message, peer, this.groups?.configuredNode(group, to))) return false;
        return links.send({ ...envelope(peer), group, message, records });
      },
      forward: async (to, group, command) => {
        const batch = forwardedBatchOf(command);
        if (openTo(to) !== undefined) return await links.forward(to, { group, batch });
        throw new FlotillaError('NO_LEADER', 'the link to the leader is down; the batch was not proposed');
      },
      ...(links.copyLog && { copyLog: links.copyLog }),
      heartbeat: (to) => {
        const peer = openTo(to);
        if (peer !== undefined) links.send({ ...envelope(peer), message: undefined });
      },
      sendClock: (to, message) => {
        if (openTo(to) !== undefined) links.sendClockMessage(to, message);
      },
    };
  }
}
