import { Semaphore, TimeSlicer } from '../async/index.ts';
import { type ActorId, FlotillaError, type GroupId, LIMITS, type Random } from '../base/index.ts';
import { type ActiveVersion, BASELINE } from '../operations/index.ts';
import type { Clock, CommandTransport, Deadlines, GroupHost, OwnOptions } from '../raft-group/index.ts';
import type { Proposed } from '../state-machines/index.ts';
import { STREAM_KIND, type StreamCommand } from '../state-machines/stream/index.ts';
import { type IndexRequest, type IndexResponse, type IndexTransport, NOTHING_TO_COPY } from './base/index-transport.ts';
import type { SubmittedBatch } from './base/ports.ts';
import { GroupMemory, MeasuredMemory, TenantCountMemory } from './context/group-memory.ts';
import { ListenerBuffer } from './context/listener-buffer.ts';
import { MatchMemory } from './context/match-memory.ts';
import type { BackupHold, KnownAccounts, StreamOptions, StreamsBudget } from './context/stream-options.ts';
import type { StreamStorage } from './context/stream-storage.ts';
import { IndexBudget, PeerIndexes } from './event-index/index.ts';
import { Stream } from './stream.ts';

export interface StreamHostOptions {
  readonly groups: GroupHost;
  readonly storage: StreamStorage;
  readonly transport: CommandTransport<StreamCommand>;
  /** If absent, every replica indexes its own log. */
  readonly indexTransport?: IndexTransport | undefined;
  readonly clock: Clock;
  /** Required if `clock` differs from that of `groups`. */
  readonly deadlines?: Deadlines;
  readonly activeVersion: ActiveVersion;
  readonly random: Random;
  readonly onFatal: (error: unknown) => void;
}

/** Per-stream options. */
export interface HostedStream
  extends OwnOptions,
    Pick<StreamOptions, 'streamObserver' | 'initialSettings' | 'retentionCheckMs' | 'webhooks' | 'storeRun'> {
  readonly purgeDelayMs?: number;
  readonly backupHold?: () => BackupHold;
  readonly accounts?: KnownAccounts;
}

/** The streams that have a replica on this node. */
export class StreamHost {
  private readonly options: StreamHostOptions;
  private readonly budget: StreamsBudget;
  private readonly streams = new Map<GroupId, Stream>();

  constructor(options: StreamHostOptions) {
    this.options = options;
    const sumOf = (part: 'groups' | 'webhooks' | 'tenantCounts') => (): number =>
      this.streams.values().reduce((sum, { consumers }) => sum + consumers.measureMemory()[part], 0);
    this.budget = {
      slices: new TimeSlicer(options.clock),
      index: new IndexBudget(options.clock),
      peerIndexes: options.indexTransport && new PeerIndexes(options.indexTransport, options.clock),
      groupMemory: new GroupMemory(1 / 4, new MeasuredMemory(options.clock, sumOf('groups'))),
      webhookMemory: new GroupMemory(1 / 8, new MeasuredMemory(options.clock, sumOf('webhooks'))),
      tenantCounts: new TenantCountMemory(options.clock, sumOf('tenantCounts')),
      countingReads: new Semaphore(LIMITS.backlogReads),
      purges: new Semaphore(1),
      listenerBuffer: new ListenerBuffer(),
      matches: new MatchMemory(),
    };
    options.activeVersion.whenActive(BASELINE, () => {
      for (const stream of this.streams.values()) stream.runParts();
    });
  }

  /** Adds a stream whose Raft group already exists in storage. */
  add(hosted: HostedStream): Stream {
    const { groups, storage, transport, clock, random, onFatal, activeVersion } = this.options;
    const group = groups.add(hosted, { kind: STREAM_KIND, toLeader: transport });
    const { electionTimeoutMs } = groups;
    const { deadlines = groups.deadlines } = this.options;
    const shared = { random, onFatal, activeVersion, budget: this.budget, deadlines, electionTimeoutMs };
    const stream = new Stream({ clock, ...shared, ...hosted, group, stored: storage.group(group.id) });
    this.streams.set(group.id, stream);
    return stream;
  }

  /** Removes a stream from this node and fails its pending requests. */
  remove(group: GroupId): void {
    this.options.groups.remove(group);
    this.streams.delete(group);
  }

  get(group: GroupId): Stream | undefined {
    return this.streams.get(group);
  }

  get indexMemoryBytes(): number {
    return this.budget.index.memoryBytes;
  }

  get all(): Iterable<Stream> {
    return this.streams.values();
  }

  /** Answers a peer that copies the index of a stream. */
  async onFetchIndex(request: IndexRequest): Promise<IndexResponse> {
    return (await this.streams.get(request.group)?.index.offer(request)) ?? NOTHING_TO_COPY;
  }

  /** Proposes a batch that node `from` received and forwarded. */
  async onForward(from: ActorId, group: GroupId, batch: SubmittedBatch): Promise<Proposed> {
    const stream = this.streams.get(group);
    if (stream === undefined)
      throw new FlotillaError('NOT_LEADER', `group ${group} is not on this node; the batch was not proposed`);
    if (!this.options.activeVersion.has(BASELINE))
      throw new FlotillaError(
        'NOT_READY',
        "the stream's leader is waiting for the cluster version; nothing was proposed",
      );
    return await stream.proposeFor(from, batch.body, batch);
  }
}
