import { type ActorId, FlotillaError, type GroupId, type Member, type Random, type Seat } from '../../base/index.js';
import { type Cluster, Replication, type ReplicationOptions, type Speaker } from '../../cluster/index.js';
import type { Proposed } from '../../machine/index.js';
import { forwardedBatchOf } from '../../machine/stream/index.js';
import { mayHear, mayTell } from '../../peer/index.js';
import type { Message } from '../../raft/index.js';
import type { Clock, ClockChecks, LinkState, Logger } from '../../raft-group/index.js';
import { DEFAULT_GROUP, type NodeTransport, type Stream, type SubmittedBatch } from '../../stream/index.js';
import type { ClockMessage, LogRecord } from '../../wire/index.js';
import type { EventQueue, Schedule } from './time.js';

/** Where the processes of one node run, one after another. */
export class Host {
  /** The node, as it tells the others. */
  readonly speaker: Speaker;
  process: Process | undefined;
  /** Time stands still for the process until then: it was stopped, or its event loop is busy. */
  pausedUntilMs = 0;

  constructor(speaker: Speaker) {
    this.speaker = speaker;
  }

  get actor(): ActorId {
    return this.speaker.actor;
  }

  /** The stream `default`, while a process takes part in it. */
  get stream(): Stream | undefined {
    return this.process?.stream;
  }
}

/** Lets processes run, one after another, as the queue's events come to them; and knows the last that ran. */
export class Turns {
  /** Inputs that processes have taken. */
  steps = 0;
  private readonly queue: EventQueue;
  /** The host whose process has taken the event that runs. */
  private touched: Host | undefined;

  constructor(queue: EventQueue) {
    this.queue = queue;
  }

  /** Runs what belongs to a process while that lives, and not while its host stands still. */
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

  /** Gives a host's process an input, when it is able to take one; none where it died meanwhile. */
  inputAfter(delayMs: number, host: Host, input: (process: Process) => void): void {
    const { process } = host;
    process?.schedule(delayMs, () => input(process));
  }

  /** The host whose process has taken the last event, told once. */
  takeTouched(): Host | undefined {
    const { touched } = this;
    this.touched = undefined;
    return touched;
  }
}

/** A message of a group from one node to another, with the records of an append. */
export interface Packet {
  readonly from: ActorId;
  /** The node that says it: its actor id may have been another's before. */
  readonly speaker: Seat;
  readonly to: ActorId;
  /** The instance that the sender's link leads to: another node of that actor id would have refused the link. */
  readonly wanted: string;
  readonly group: GroupId;
  readonly message: Message;
  readonly records: readonly LogRecord[];
}

/** Says that its sender's node lives, in the place of all groups that have quiesced. */
export interface NodeHeartbeat extends Pick<Packet, 'from' | 'speaker' | 'to' | 'wanted'> {
  readonly message: undefined;
}

/** Whatever one node sends to another. */
export type Letter = Packet | NodeHeartbeat;

/** A batch on its way to the leader of its group. */
export interface ForwardedBatch {
  readonly group: GroupId;
  readonly batch: SubmittedBatch;
}

/** What a process has to do with others by. Whatever it says may get lost. */
export interface ProcessLinks {
  /** False where the link is known to be down. */
  send(letter: Letter): boolean;
  tellClock(to: ActorId, message: ClockMessage): void;
  forward(to: ActorId, batch: ForwardedBatch): Promise<Proposed>;
  /** Absent: every stream is on every node. */
  readonly hasLetGo?: ReconcilingLinks['hasLetGo'];
}

type ReconcilingLinks = Parameters<Replication['reconcile']>[0]['links'];

export interface ProcessOptions extends Pick<ReplicationOptions, 'settings' | 'cacheBytes' | 'hosted'> {
  readonly host: Host;
  readonly turns: Turns;
  readonly clockOn: (schedule: Schedule) => Clock;
  readonly clockChecks: ClockChecks;
  readonly random: Random;
  /** What the cluster begins with; undefined: nobody brings the groups in line with it. */
  readonly founding: { readonly clusterId: string; readonly members: readonly Member[] } | undefined;
  /** As `ReconcilingOptions` has it. */
  readonly replaceAfterMs?: number | undefined;
  readonly links: ProcessLinks;
  readonly onUnknownGroup: (group: GroupId) => void;
  /** It must stop, or could not begin. Called once. */
  readonly onFailed: (error: unknown) => void;
}

const SILENT: Logger = {
  debug: () => undefined,
  info: () => undefined,
  warn: () => undefined,
  error: () => undefined,
};

/** One run of the server's code on a host, from start to crash: all that a node does between its ports. */
export class Process {
  isAlive = true;
  readonly schedule: Schedule;
  readonly clock: Clock;
  private replication: Replication | undefined;
  private storage: ReplicationOptions['storage'] | undefined;
  /** The other nodes, as this process was told. */
  private readonly peers = new Map<ActorId, { readonly speaker: Speaker; readonly state: LinkState }>();
  private readonly options: ProcessOptions;
  private hasFailed = false;

  constructor(options: ProcessOptions) {
    this.options = options;
    this.schedule = options.turns.scheduleOf(options.host, this);
    this.clock = options.clockOn(this.schedule);
  }

  get host(): Host {
    return this.options.host;
  }

  /** Its part in all groups; undefined before {@link takePart}. */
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

  /** Has all groups that are stored. They do nothing before {@link start}. */
  takePart(storage: ReplicationOptions['storage']): Replication {
    const replication = new Replication({
      ...this.options,
      self: this.host.speaker,
      storage,
      transport: this.transport(),
      clock: this.clock,
      activeVersion: { current: this.host.speaker.versions.highest },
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
    const asked = links.hasLetGo === undefined ? {} : { hasLetGo: links.hasLetGo };
    const heard = { isLinkedWith: (seat: Seat) => this.isLinkedWith(seat), callers: () => this.callers() };
    this.replication?.reconcile({ founding, replaceAfterMs, links: { ...heard, ...asked }, logger: SILENT });
  }

  // What others say

  receive(letter: Letter): void {
    const { groups } = this;
    if (groups === undefined || letter.wanted !== this.host.speaker.instance) return;
    const { from, speaker, message } = letter;
    groups.onHeard(from);
    if (message !== undefined && mayHear(message, speaker, groups.seatOf(letter.group, from)))
      groups.onMessage(from, letter.group, message, letter.records);
  }

  linkChanged(speaker: Speaker, state: LinkState): void {
    this.peers.set(speaker.actor, { speaker, state });
    this.groups?.onLink(speaker.actor, state);
    this.replication?.peerCalled();
  }

  isLinkedWith({ actor, instance }: Seat): boolean {
    const peer = this.peers.get(actor);
    return peer?.state === 'open' && peer.speaker.instance === instance;
  }

  callers(): Speaker[] {
    return [...this.peers.values()].filter(({ state }) => state === 'open').map(({ speaker }) => speaker);
  }

  // Its end

  fail(error: unknown): void {
    if (this.hasFailed || !this.isAlive) return;
    this.hasFailed = true;
    this.replication?.stop();
    this.options.onFailed(error);
  }

  /** It ends in order: everything is written, and closed. */
  async stop(): Promise<void> {
    this.replication?.stop();
    await this.storage?.close();
  }

  /** It ends as by SIGKILL: nothing that waits in it hears of anything. */
  kill(): void {
    this.isAlive = false;
  }

  private transport(): NodeTransport {
    const { links } = this.options;
    const { speaker } = this.host;
    const envelope = (peer: Speaker) => ({ from: speaker.actor, speaker, to: peer.actor, wanted: peer.instance });
    const openTo = (to: ActorId): Speaker | undefined => {
      const peer = this.peers.get(to);
      return this.isAlive && peer?.state === 'open' ? peer.speaker : undefined;
    };
    return {
      send: (to, group, message, records) => {
        const peer = openTo(to);
        if (peer === undefined || !mayTell(message, peer, this.groups?.seatOf(group, to))) return false;
        return links.send({ ...envelope(peer), group, message, records });
      },
      forward: async (to, group, command) => {
        const batch = forwardedBatchOf(command);
        if (openTo(to) !== undefined) return await links.forward(to, { group, batch });
        throw new FlotillaError('NO_LEADER', 'the link to the leader is down; the batch was not proposed');
      },
      heartbeat: (to) => {
        const peer = openTo(to);
        if (peer !== undefined) links.send({ ...envelope(peer), message: undefined });
      },
      tellClock: (to, message) => {
        if (openTo(to) !== undefined) links.tellClock(to, message);
      },
    };
  }
}
