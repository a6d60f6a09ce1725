import { type ActorId, FlotillaError } from '../../base/index.ts';
import type { ClockMessage } from '../../codecs/index.ts';
import type { GroupsTransport, LinkState, LogPart, RecordSource } from '../../raft-group/index.ts';
import type { Proposed } from '../../state-machines/index.ts';
import type { IndexRequest, IndexResponse } from '../../stream/index.ts';
import type { ForwardedBatch, Host, NodeMessage, Process, ProcessScheduler } from './process.ts';
import type { EventQueue } from './time.ts';

type CopyLog = NonNullable<GroupsTransport['copyLog']>;

/** Decides the loss, delay and duplication of messages in transit. */
export interface Network {
  /** Calls `deliver` for each copy that arrives. Returns false if the link is known to be down. */
  carry(envelope: NodeMessage, deliver: (envelope: NodeMessage, afterMs: number) => void): boolean;
  /** Whether the next request or response is lost. */
  loses(): boolean;
  delayMs(): number;
}

export interface LinksOptions {
  readonly queue: EventQueue;
  readonly scheduler: ProcessScheduler;
  readonly hosts: ReadonlyMap<ActorId, Host>;
  readonly network: Network;
  /** The time after which a forwarded batch without a response has an unknown outcome. */
  readonly answerMs: number;
  /** The delay until a process is notified of a link's state. */
  readonly notifyDelayMs: () => number;
  /** Called just before a process handles a message. */
  readonly onReceived?: (envelope: NodeMessage, process: Process) => void;
}

/** The simulated links between processes. A cut link drops all messages. */
export class Links {
  private readonly options: LinksOptions;
  /** The cut links, one entry per direction, encoded as `from` × 65,536 + `to`. */
  private readonly cuts = new Set<number>();

  constructor(options: LinksOptions) {
    this.options = options;
  }

  protected get hosts(): ReadonlyMap<ActorId, Host> {
    return this.options.hosts;
  }

  isCut(from: ActorId, to: ActorId): boolean {
    return this.cuts.has(from * 65536 + to);
  }

  /** Cuts one direction of a link without notifying either process. */
  cut(from: ActorId, to: ActorId): void {
    this.cuts.add(from * 65536 + to);
  }

  heal(): void {
    this.cuts.clear();
    for (const host of this.hosts.values()) this.open(host);
  }

  /** Opens the links between a host and every running peer, unless either direction is cut. */
  open(host: Host): void {
    for (const peer of this.hosts.values()) {
      if (peer === host || this.isCut(host.actor, peer.actor) || this.isCut(peer.actor, host.actor)) continue;
      if (host.stream === undefined || peer.stream === undefined) continue;
      this.notify(host, peer, 'open');
      this.notify(peer, host, 'open');
    }
  }

  /** Notifies a host's process of a link's state after a delay, unless the state has changed by then. */
  notify(host: Host, peer: Host, state: LinkState): void {
    this.options.scheduler.inputAfter(this.options.notifyDelayMs(), host, (process) => {
      const isReachable = peer.stream !== undefined && !this.isCut(host.actor, peer.actor);
      if (isReachable === (state === 'open')) process.linkChanged(peer.identity, state);
    });
  }

  send(envelope: NodeMessage): boolean {
    const { network, queue } = this.options;
    if (this.isCut(envelope.from, envelope.to)) return true;
    return network.carry(envelope, (each, afterMs) => queue.after(afterMs, () => this.arrived(each)));
  }

  sendClockMessage(from: ActorId, to: ActorId, message: ClockMessage): void {
    const host = this.options.hosts.get(to);
    if (host !== undefined && !this.isCut(from, to))
      this.options.scheduler.inputAfter(0, host, ({ groups }) => groups?.onClock(from, message));
  }

  /** Forwards a batch to the leader. If the request or the response is lost, the outcome is unknown. */
  forward(from: Process, to: ActorId, { group, batch }: ForwardedBatch): Promise<Proposed> {
    return this.call(from, to, ({ streams }) => streams?.onForward(from.host.actor, group, batch));
  }

  /** A copy has a dedicated connection, which loses no single message. */
  fetchIndex(from: Process, to: ActorId, request: IndexRequest): Promise<IndexResponse> {
    return this.call(
      from,
      to,
      ({ streams }) => streams?.onFetchIndex(request),
      () => false,
    );
  }

  /** The source from which a process refetches records that its disk has lost. It tries each peer in order. */
  recordSourceOf(from: Process): RecordSource {
    const fetch: RecordSource['fetch'] = async (...request) => {
      for (const { actor, stream } of this.hosts.values()) {
        if (actor === from.host.actor || stream === undefined) continue;
        try {
          const records = await this.call(from, actor, ({ groups }) => groups?.onFetch(...request));
          if (records.length > 0) return records;
        } catch (error) {
          if (!(error instanceof FlotillaError)) throw error;
        }
      }
      return [];
    };
    return { isAlone: false, fetch };
  }

  /** Fetches one round of a copy. Each part is a round trip, so a fault can end the round between any two. */
  async copyLog(from: Process, ...[to, request, take, signal]: Parameters<CopyLog>): Promise<void> {
    let sender: { readonly process: Process; readonly parts: AsyncIterator<LogPart> } | undefined;
    while (!signal.aborted) {
      const next = await this.call(from, to, (process) => {
        const parts = sender?.parts ?? process.groups?.onCopy(request)[Symbol.asyncIterator]();
        sender ??= parts && { process, parts };
        return sender?.process === process ? parts?.next() : undefined;
      });
      if (next.done === true) return;
      await take(next.value);
    }
    throw new FlotillaError('CANCELLED', 'the copy was cancelled');
  }

  /** Simulates an RPC. `ask` runs on the peer, and returns undefined if the peer has not started yet. */
  private call<Answer>(
    from: Process,
    to: ActorId,
    ask: (peer: Process) => Promise<Answer> | undefined,
    loses = (): boolean => this.options.network.loses(),
  ): Promise<Answer> {
    const { network, queue, scheduler, hosts, answerMs } = this.options;
    const { actor } = from.host;
    return new Promise((resolve, reject) => {
      from.schedule(answerMs, () =>
        reject(new FlotillaError('OUTCOME_UNKNOWN', 'the link was lost after the request was sent')),
      );
      const answer = (settle: () => void): void => {
        if (!this.isCut(to, actor) && !loses()) from.schedule(network.delayMs(), settle);
      };
      if (this.isCut(actor, to) || loses()) return;
      queue.after(network.delayMs(), () => {
        const peer = hosts.get(to);
        if (peer === undefined) return;
        scheduler.inputAfter(0, peer, (process) => {
          ask(process)?.then(
            (value) => answer(() => resolve(value)),
            (error: unknown) => answer(() => reject(error)),
          );
        });
      });
    });
  }

  private arrived(envelope: NodeMessage): void {
    const host = this.options.hosts.get(envelope.to);
    if (host === undefined || this.isCut(envelope.from, envelope.to)) return;
    this.options.scheduler.inputAfter(0, host, (process) => {
      this.options.onReceived?.(envelope, process);
      process.receive(envelope);
    });
  }
}
