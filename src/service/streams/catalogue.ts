import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  type ActorId,
  type Caller,
  FlotillaError,
  type GroupId,
  invalidArgument,
  LIMITS,
  logIndex,
  type Member,
  messageOf,
  sameInstance,
} from '../../base/index.ts';
import type { Cluster } from '../../cluster/index.ts';
import { checkStreamName } from '../../event/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import {
  type CatalogueEntry,
  type ClusterState,
  isHeldBy,
  type Placement,
  type RestoredStream,
  streamOf,
} from '../../state-machines/cluster/index.ts';
import {
  checkSettingsChanges,
  checkValidationChanges,
  type InitialSettings,
  NO_BOUND,
  withJobRules,
} from '../../state-machines/stream/index.ts';
import type { ClusterView } from '../cluster/cluster.ts';
import { DiskUsage } from '../cluster/disk-usage.ts';
import type { Call, Dispatcher, NodeRequest } from '../context/dispatcher.ts';
import { requireCluster } from '../context/members.ts';
import { findStream, SETTING_FIELDS, type Streams } from '../context/streams.ts';

/** A stream as listed in the cluster's catalogue. */
export interface StreamSummary {
  readonly name: string;
  /** 32 hexadecimal digits. */
  readonly incarnation: string;
  /** The nodes that have a replica. */
  readonly actorIds: readonly number[];
}

export interface CreateStreamRequest {
  readonly stream: string;
  /** Defaults to 3 if absent or 0. */
  readonly replicas?: number;
  readonly settings?: InitialSettings;
}

/** A request to create a stream that a node will fill from a backup. */
interface RestoreRequest extends Pick<CreateStreamRequest, 'stream' | 'replicas'> {
  readonly restoredBy: ActorId;
}

interface DeleteRequest {
  readonly stream: string;
}

/** The members that may still have a replica of a deleted stream, and its assigned number of replicas. */
interface Remains {
  readonly holders: readonly ActorId[];
  readonly replicas: number;
  /** Whether some replicas were added after creation and may not be voters yet. */
  readonly mayLackVoters: boolean;
}

/** A quarantined replica can only be removed by a majority that does not include it, so at least two voters remain. */
const FEWEST_VOTERS_AFTER_QUARANTINE = 2;

/** Manages the cluster's list of streams. Changes run on the metadata leader, and any node can read the list. */
export class Catalogue {
  /** Rejects with NOT_FOUND if the stream is no longer being restored. */
  readonly endRestore: Call<RestoredStream & DeleteRequest, void>;
  /** Resolves with the new stream's incarnation. */
  private readonly createAtLeader: Call<CreateStreamRequest | RestoreRequest, string>;
  private readonly deleteAtLeader: Call<DeleteRequest, Remains>;
  private readonly countVoters: Call<DeleteRequest, number>;
  private readonly catchUp: Call<NodeRequest, void>;
  private readonly takesEvents: Call<NodeRequest, void>;
  private readonly diskUsage: DiskUsage;
  private readonly streams: Streams;
  private readonly view: () => ClusterView;

  constructor(streams: Streams, dispatcher: Dispatcher, view: () => ClusterView) {
    this.streams = streams;
    this.view = view;
    this.diskUsage = new DiskUsage(view, dispatcher);
    this.createAtLeader = dispatcher.register(OPERATIONS.createStream, ({ cluster }, request) =>
      this.createHere(cluster, request),
    );
    this.deleteAtLeader = dispatcher.register(OPERATIONS.deleteStream, ({ cluster }, request) =>
      this.deleteHere(cluster, request),
    );
    this.endRestore = dispatcher.register(OPERATIONS.endRestore, ({ cluster }, { group, isWhole }) =>
      cluster.endRestore({ group, isWhole }),
    );
    this.takesEvents = dispatcher.register(OPERATIONS.awaitStream, (_, request) => this.waitUntilWritable(request));
    this.catchUp = dispatcher.register(OPERATIONS.awaitCatalogue, () => view().catchUp());
    this.countVoters = dispatcher.register(OPERATIONS.countVoters, ({ stream }) => {
      const { voters, outgoing } = stream.group.members.committed;
      return outgoing.length === 0 ? voters.length : Math.min(voters.length, outgoing.length);
    });
  }

  /** Resolves once the stream accepts events. */
  async create(caller: Caller, request: CreateStreamRequest): Promise<StreamSummary> {
    await this.createAtLeader(caller, { ...request, settings: { ...request.settings, historyUse: 'none' } });
    const { stream } = request;
    const untilMs = performance.now() + LIMITS.streamCreationMs;
    for (;;) {
      try {
        const entry = this.entryNamed(stream);
        await this.takesEvents(caller, { stream, actor: this.holderOf(entry) });
        return this.summaryOf(entry);
      } catch (cause) {
        // The replicas are still being created or have no leader yet.
        if (cause instanceof FlotillaError && cause.retryable && performance.now() < untilMs) {
          // Some rejections are immediate, so without a pause this loop would block the event loop.
          await sleep(LIMITS.reconnectBackoffMs);
          continue;
        }
        const name = JSON.stringify(stream);
        const message = `stream ${name} was created, but may not accept events yet: ${messageOf(cause)}`;
        throw new FlotillaError('OUTCOME_UNKNOWN', message, { cause });
      }
    }
  }

  /**
   * Resolves once the remaining replicas can no longer form a majority. Replicas that are unaware of the deletion could
   * otherwise keep acknowledging events intended for a new stream with the same name.
   */
  async delete(caller: Caller, { stream }: DeleteRequest): Promise<void> {
    const counted = await this.votersOf(caller, stream);
    const { holders, replicas, mayLackVoters } = await this.deleteAtLeader(caller, { stream });
    // New replicas vote only after they catch up. Until then, a single old replica may be a majority.
    const voters = Math.min(replicas, counted ?? (mayLackVoters ? 1 : FEWEST_VOTERS_AFTER_QUARANTINE));
    const left = new Set(holders);
    const over = new AbortController();
    const late = setTimeout(() => over.abort(), LIMITS.streamDeletionMs);
    const isEnough = (): boolean => 2 * left.size <= voters;
    const requests = holders.map(async (actor) => {
      if (await this.hasCaughtUp(caller, { stream, actor }, over.signal)) left.delete(actor);
      if (isEnough()) over.abort();
    });
    await Promise.race([Promise.all(requests), once(over.signal, 'abort')]).finally(() => clearTimeout(late));
    if (isEnough()) return;
    throw new FlotillaError(
      'OUTCOME_UNKNOWN',
      `stream ${JSON.stringify(stream)} is deleted, but actor ${[...left].join(' and actor ')} can't ` +
        'be reached. If still running, they may accept events until they learn of the deletion; stop ' +
        'them before you reuse the name',
    );
  }

  /**
   * Returns the stream's number of voters as confirmed by a majority. Returns undefined if there is no quorum, or if
   * the size of a majority already follows from the catalogue.
   */
  async votersOf(caller: Caller, stream: string): Promise<number | undefined> {
    const placement = this.cluster.streamNamed(stream)?.placement;
    if (placement === undefined) return undefined;
    const mayMajorityShrink = placement.replicas.length >= 2 * FEWEST_VOTERS_AFTER_QUARANTINE;
    if (!mayMajorityShrink && !hasNewReplicas(placement, this.cluster.state)) return undefined;
    try {
      return await this.countVoters(caller, { stream }, AbortSignal.timeout(LIMITS.readIndexTimeoutMs));
    } catch (error) {
      // Ignore the failure, because a stream without a majority must still be deletable.
      if (error instanceof FlotillaError) return undefined;
      throw error;
    }
  }

  private async hasCaughtUp(caller: Caller, request: NodeRequest, signal: AbortSignal): Promise<boolean> {
    for (; !signal.aborted; await sleep(LIMITS.reconnectBackoffMs)) {
      try {
        await this.catchUp(caller, request, signal);
        return true;
      } catch (error) {
        if (!(error instanceof FlotillaError)) throw error;
      }
    }
    return false;
  }

  /** Reserves a name for a stream that this node will restore. The stream is unusable until {@link endRestore}. */
  async beginRestore(
    caller: Caller,
    request: Pick<CreateStreamRequest, 'stream' | 'replicas'>,
  ): Promise<CatalogueEntry> {
    const restoredBy = this.view().self.actor;
    const incarnation = await this.createAtLeader(caller, { ...request, restoredBy });
    const entry = this.entryNamed(request.stream);
    if (entry.incarnation === incarnation) return entry;
    throw new FlotillaError('ALREADY_EXISTS', `another restore has taken the name "${entry.name}"`);
  }

  async list(): Promise<readonly StreamSummary[]> {
    const { cluster } = this;
    await cluster.group.confirmReadIndex();
    return cluster.state.streams.map((entry) => this.summaryOf(entry));
  }

  /** Returns a Raft group's catalogue entry. Undefined until the cluster's first leader has created the catalogue. */
  entryOf(group: GroupId): CatalogueEntry | undefined {
    return streamOf(this.cluster.state, group);
  }

  private entryNamed(name: string): CatalogueEntry {
    const entry = this.cluster.streamNamed(name);
    if (entry !== undefined) return entry;
    throw new FlotillaError('NOT_FOUND', `stream: ${JSON.stringify(name)} not found`);
  }

  private summaryOf(entry: CatalogueEntry): StreamSummary {
    const { name, incarnation } = entry;
    return { name, incarnation, actorIds: this.holdersOf(entry).map(({ actor }) => actor) };
  }

  private holdersOf(entry: CatalogueEntry): readonly Member[] {
    return this.cluster.state.members.filter(({ actor }) => isHeldBy(entry, actor));
  }

  /** Picks a node that has a replica: this node if possible, otherwise a reachable one. */
  private holderOf(entry: CatalogueEntry): ActorId {
    const { self, isLinked } = this.view();
    const holders = this.holdersOf(entry);
    const holder = holders.find(({ actor }) => actor === self.actor) ?? holders.find(isLinked);
    return (holder ?? self).actor;
  }

  /** Resolves once the stream's first leader can commit and its initial settings are applied. */
  private async waitUntilWritable({ stream }: NodeRequest): Promise<void> {
    const { group } = await findStream(this.streams, stream);
    await group.confirmReadIndex();
    const late = AbortSignal.timeout(LIMITS.streamCreationMs);
    const getsSettings = this.entryOf(group.id)?.initialSettings !== undefined;
    while (getsSettings && group.state.machine.settings === undefined) {
      const next = logIndex(group.state.appliedIndex + 1);
      await group.waitCommitted(next, late);
      await group.state.reached(next);
    }
  }

  get cluster(): Cluster {
    return requireCluster(this.view());
  }

  get links(): ClusterView['links'] {
    return this.view().links;
  }

  private async deleteHere(cluster: Cluster, { stream: name }: DeleteRequest): Promise<Remains> {
    requireName(name);
    // A newly elected leader may not have applied all stream changes yet.
    await cluster.group.confirmReadIndex();
    // A restore to the moment before a mistaken deletion needs the stream's last events.
    await this.view().backup?.prepareDeletion(name);
    const { group, placement, restoredBy } = this.entryNamed(name);
    await cluster.deleteStream(group);
    if (placement === undefined || restoredBy !== undefined) return { holders: [], replicas: 0, mayLackVoters: false };
    // The catalogue does not record a move's source or whether it has finished, so any member may have a replica.
    const holders = placement.later.length > 0 ? cluster.state.members.map(({ actor }) => actor) : placement.replicas;
    return {
      holders,
      replicas: placement.replicas.length,
      mayLackVoters: hasNewReplicas(placement, this.cluster.state),
    };
  }

  private async createHere(
    cluster: Cluster,
    { stream: name, replicas = 0, settings, restoredBy }: CreateStreamRequest & Partial<RestoreRequest>,
  ): Promise<string> {
    requireName(name);
    if (!Number.isInteger(replicas) || replicas < 0 || replicas > LIMITS.streamReplicas)
      throw invalidArgument(`replicas: ${replicas} is not a whole number from 1 to ${LIMITS.streamReplicas}`);
    const initialSettings = initialSettingsOf(settings);
    if (restoredBy !== undefined) await giveUpUnfinished(cluster, name);
    const incarnation = randomBytes(16).toString('hex');
    const wanted = replicas === 0 ? LIMITS.streamReplicasDefault : replicas;
    const hasChoice = wanted < cluster.state.members.length;
    const usage = hasChoice ? { storedMebibytes: await this.diskUsage.ofMembers() } : {};
    await cluster.createStream({
      name,
      incarnation,
      replicas: wanted,
      unreachable: cluster.unreachableBy(this.view().isLinked),
      ...usage,
      ...(Object.keys(initialSettings).length === 0 ? {} : { initialSettings }),
      ...(restoredBy === undefined ? {} : { restoredBy }),
    });
    return incarnation;
  }
}

/** Whether a stream was assigned a replica after its creation, for example on a node that replaced a founding one. */
function hasNewReplicas({ replicas, founders, later }: Placement, { members }: ClusterState): boolean {
  const holders = members.filter(({ actor }) => replicas.includes(actor));
  return later.length > 0 || holders.some((holder) => !founders.some((founder) => sameInstance(founder, holder)));
}

/** Discards an unfinished restore with this name. Its node has either crashed or will detect that it was superseded. */
async function giveUpUnfinished(cluster: Cluster, name: string): Promise<void> {
  await cluster.group.confirmReadIndex();
  const left = cluster.streamNamed(name);
  if (left?.restoredBy !== undefined) await cluster.endRestore({ group: left.group, isWhole: false });
}

/** Elsewhere an empty name means the default stream, but here it is more likely an unset variable. */
function requireName(name: string): void {
  if (name === '') throw invalidArgument('stream: a name is required');
  checkStreamName(name, 'stream');
}

function initialSettingsOf({ validation, ...settings }: InitialSettings = {}): InitialSettings {
  checkSettingsChanges(settings, (setting) => SETTING_FIELDS[setting]);
  const given = Object.entries(settings).filter(([, value]) => value !== NO_BOUND && value !== null);
  const bounds = withJobRules(Object.fromEntries(given));
  if (validation === undefined) return bounds;
  if (validation.schemas !== undefined && validation.schemas.length > 0)
    throw invalidArgument('settings.schemas: cannot be set at creation; call SetStream after creating the stream');
  checkValidationChanges(validation, 'settings.schemas');
  return { ...bounds, validation };
}
