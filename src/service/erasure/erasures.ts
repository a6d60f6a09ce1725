import { withTimeout } from '../../async/index.ts';
import {
  type ActorId,
  type Caller,
  FlotillaError,
  type GroupId,
  ignoreFailure,
  invalidArgument,
  LIMITS,
  type LogIndex,
  logIndex,
} from '../../base/index.ts';
import { deletedGroups } from '../../cluster/index.ts';
import {
  compileErasureSelector,
  ERASURE_CHECKS,
  type ErasureTerms,
  filterToProto,
  type proto,
  requireAtMost,
} from '../../codecs/index.ts';
import { checkSelection, DEFAULT_STREAM, optionOfType, type TermChecks } from '../../event/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import { type BackupSearch, type Erasure, FORWARDABLE, type Stream } from '../../stream/index.ts';
import type { BackupAgent } from '../cluster/backup-agent.ts';
import type { ClusterView } from '../cluster/cluster.ts';
import { uncounted } from '../context/authorize.ts';
import type { Call, Dispatcher, NodeRequest, StreamContext } from '../context/dispatcher.ts';
import { requireCluster } from '../context/members.ts';
import { ancestryOf, findStream, NoLocalReplicaError, requireIncarnation, type Streams } from '../context/streams.ts';
import { requireCompleteTags } from './incomplete-tags.ts';

interface ExportErasuresResponse extends Omit<proto.ExportErasuresResponse, 'ancestry' | 'expiredThrough'> {
  expiredThrough: number;
  ancestry: proto.StreamAncestry | undefined;
}

/** See proto/flotilla/v1/erasure_service.proto. */
export interface EraseRequest extends ErasureTerms {
  readonly stream: string;
  readonly incarnation?: string | undefined;
  readonly reason?: string | undefined;
  readonly dryRun?: boolean | undefined;
  readonly maxEvents?: number | undefined;
  /** See `EraseRequest` in erasure_service.proto. */
  readonly checkedTemplates?: readonly string[] | undefined;
  readonly accept?: boolean | undefined;
}

const REQUEST_CHECKS: TermChecks<EraseRequest> = {
  ...ERASURE_CHECKS,
  incarnation: optionOfType('string'),
  reason: optionOfType('string'),
  accept: optionOfType('boolean'),
  checkedTemplates: () => undefined,
};

export interface ErasureResponse {
  readonly erasure: proto.Erasure;
  readonly backup?: proto.BackupPurge | undefined;
  readonly incarnation: string;
}

export interface ProgressRequest {
  readonly stream: string;
  readonly incarnation?: string | undefined;
}

/** The earlier incarnations of a stream that no longer exist. */
interface Ancestors {
  readonly incarnations: readonly string[];
  /** The index of the stream's last erasure record, unless that was appended after its last restore. */
  readonly inheritedThrough: number | undefined;
  /** Set by an erasure. A request for progress only reports their copies, which may hold unsalvaged events. */
  readonly mayDelete?: boolean;
}

/** The nodes that may hold a stream's events. A former replica may or may not have been deleted yet. */
interface Holders {
  readonly current: readonly ActorId[];
  readonly former: readonly ActorId[];
  /** Set if the stream may have been restored from a deleted one, of which `members` can have a quarantined copy. */
  readonly ancestry?: { readonly ancestors: Ancestors; readonly members: readonly ActorId[] } | undefined;
  readonly incarnation: string;
  readonly erasureIndex: number;
  readonly backup?: proto.BackupPurge | undefined;
}

interface ReplicaRequest extends NodeRequest {
  readonly incarnation: string;
  /** The node waits briefly until it has applied the record at this index. */
  readonly awaitedIndex: number;
  /** The last erasure record, if the replica has moved away from the node. Nothing else notifies such a node. */
  readonly formerThrough?: number;
  readonly ancestors?: Ancestors;
}

/** This node's copies of replicas that it no longer has, which no replica's purge covers. */
export interface QuarantinedCopies {
  /** Deletes those of a replica that has moved away, if they predate an erasure record. */
  deleteFormer(replica: { group: GroupId; incarnation: string; through: LogIndex }): Promise<void>;
  /** Deletes those of a stream's deleted ancestors, if it may. Returns the paths of any that remain. */
  deleteAncestors(ancestors: Ancestors, isDeleted: (group: GroupId) => boolean): Promise<readonly string[]>;
}

export interface ReplicaPurge extends Omit<proto.ReplicaPurge, 'startsInMs'> {
  /** Absent unless the purge is postponed. */
  startsInMs?: number;
}

/** Undefined if the node has no replica. */
type ReplicaProgress = Omit<ReplicaPurge, 'actorId' | 'reachable'> | undefined;

/** Erases events, and reports how far each replica has purged them. */
export class ErasureUseCases {
  readonly list: Call<{ readonly stream: string; readonly before?: number | undefined }, proto.ListErasuresResponse>;
  readonly export: Call<proto.ExportErasuresRequest, ExportErasuresResponse>;
  private readonly eraseAtLeader: Call<EraseRequest, ErasureResponse & { readonly holders: Holders }>;
  private readonly holders: Call<ProgressRequest, Holders>;
  private readonly askReplica: Call<ReplicaRequest, ReplicaProgress>;

  constructor(streams: Streams, dispatcher: Dispatcher, view: () => ClusterView, copies?: QuarantinedCopies) {
    this.eraseAtLeader = dispatcher.register(OPERATIONS.erase, async (context, request: EraseRequest) => {
      const eraseExpired = await view().backup?.findEraser();
      const erasure = await erase(context, request, eraseExpired);
      const holders = holdersOf(context.stream, view());
      // The backup may lack the erasure's last record, but that one erases nothing.
      const hiddenThrough = Math.max(erasure.lastIndex, holders.backup?.hiddenThrough ?? 0);
      const backup = eraseExpired && holders.backup && { ...holders.backup, hiddenThrough };
      return { erasure, incarnation: holders.incarnation, holders: { ...holders, backup } };
    });
    this.list = dispatcher.register(OPERATIONS.listErasures, ({ stream }, { before = 0 }) => list(stream, before));
    this.export = dispatcher.register(OPERATIONS.exportErasures, exportRecord);
    this.holders = dispatcher.register(OPERATIONS.getPurgeProgress, ({ stream }, { incarnation = '' }) => {
      requireIncarnation(stream, incarnation);
      return holdersOf(stream, view());
    });
    this.askReplica = dispatcher.register(OPERATIONS.getReplicaPurge, async (_, request: ReplicaRequest) => {
      const progress = await localProgress(streams, request);
      return copies === undefined ? progress : await purgeCopies(copies, view(), request, progress);
    });
  }

  /**
   * Erases events, then waits briefly for the other replicas to apply the erasure. Reads by id and tails are not
   * confirmed by a majority, so they could otherwise still return the events.
   */
  async erase(caller: Caller, request: EraseRequest): Promise<ErasureResponse> {
    // Checked here and not on the leader, because nodes forward absent lists as empty ones.
    checkSelection(request, REQUEST_CHECKS, 'request', '');
    const { ids = [], filter = {}, dryRun, maxEvents, stream, incarnation, reason } = request;
    const forwarded = {
      stream,
      incarnation,
      ids,
      filter: filterToProto(filter),
      reason,
      dryRun,
      accept: request.accept === true,
      checkedTemplates: request.checkedTemplates ?? [],
      ...(maxEvents !== undefined && { maxEvents }),
    };
    const { holders, ...erased } = await this.eraseAtLeader(caller, forwarded);
    const response = { ...erased, ...(holders.backup && { backup: holders.backup }) };
    if (request.dryRun === true) return response;
    // Former replicas serve no reads, so they need not delay the response. Each request for progress asks them again.
    this.askAll(caller, stream, { ...holders, current: [], ancestry: undefined }, 0).catch(ignoreFailure);
    const { ancestry } = holders;
    const deleting = ancestry && { ...ancestry, ancestors: { mayDelete: true, ...ancestry.ancestors } };
    await this.askAll(caller, stream, { ...holders, former: [], ancestry: deleting }, response.erasure.lastIndex);
    return response;
  }

  async progress(caller: Caller, request: ProgressRequest, signal?: AbortSignal): Promise<ReplicaPurge[]> {
    return (await this.report(caller, request, signal)).replicas;
  }

  /** The progress of the replicas and of the continuous backup. */
  async report(
    caller: Caller,
    request: ProgressRequest,
    signal?: AbortSignal,
  ): Promise<Omit<proto.GetPurgeProgressResponse, 'replicas'> & { replicas: ReplicaPurge[] }> {
    const holders = await this.holders(caller, request, signal);
    return { replicas: await this.askAll(caller, request.stream, holders, 0), backup: holders.backup };
  }

  private async askAll(
    caller: Caller,
    stream: string,
    holders: Holders,
    awaitedIndex: number,
  ): Promise<ReplicaPurge[]> {
    const { current, former, incarnation, erasureIndex } = holders;
    const { ancestors, members = [] } = holders.ancestry ?? {};
    const ask = async (actor: ActorId): Promise<ReplicaPurge[]> => {
      const none = { actorId: actor, reachable: false, hiddenThrough: 0, purgedThrough: 0, processedBytes: 0 };
      const signal = AbortSignal.timeout(awaitedIndex > 0 ? LIMITS.erasureHideMs : LIMITS.purgeReportMs);
      try {
        const moved = former.includes(actor) && { formerThrough: erasureIndex };
        const request = { stream, actor, incarnation, awaitedIndex, ...moved, ...(ancestors && { ancestors }) };
        const progress = await this.askReplica(uncounted(caller), request, signal);
        if (progress !== undefined) return [{ actorId: actor, reachable: true, ...progress }];
        return current.includes(actor) ? [{ ...none, reachable: true, problem: 'its replica is being created' }] : [];
      } catch (error) {
        if (!(error instanceof FlotillaError)) throw error;
        // The dispatcher routes to a node as it does to a leader, so NO_LEADER means that the link to it is down.
        const isDown = signal.aborted || error.code === 'NO_LEADER';
        const outlook = [...current, ...former].includes(actor)
          ? 'will purge when it returns'
          : 'may have a quarantined copy from before the restore; start it, or remove it from the cluster';
        return [{ ...none, problem: isDown ? `it is unreachable and ${outlook}` : error.message }];
      }
    };
    const queried = erasureIndex === 0 ? current : [...new Set([...current, ...former, ...members])];
    return (await Promise.all(queried.toSorted((left, right) => left - right).map(ask))).flat();
  }
}

async function erase(
  { stream, caller }: StreamContext,
  request: EraseRequest,
  eraseExpired: Awaited<ReturnType<BackupAgent['findEraser']>>,
): Promise<proto.Erasure> {
  const { incarnation = '', reason = '', maxEvents } = request;
  const selector = compileErasureSelector(request);
  if (Buffer.byteLength(reason) > LIMITS.erasureReasonBytes)
    throw invalidArgument(`reason: must not exceed ${LIMITS.erasureReasonBytes} bytes`);
  requireIncarnation(stream, incarnation);
  if (request.accept !== true) await requireCompleteTags(stream, selector.filter, request);
  const account = caller.principal;
  await stream.index.admit(FORWARDABLE);
  const backup: BackupSearch | undefined =
    eraseExpired &&
    ((erasure) =>
      eraseExpired({
        stream: request.stream || DEFAULT_STREAM,
        incarnation: stream.group.incarnation,
        firstCounter: stream.first.firstCounter,
        terms: { ids: request.ids, filter: request.filter },
        erasure,
      }));
  if (request.dryRun !== true)
    return toProto(await stream.eraser.erase({ selector, account, reason, maxEvents, backup }));
  const counts = await stream.eraser.count(selector, backup);
  requireAtMost(maxEvents, counts.events);
  return { id: 0, lastIndex: 0, timeMs: 0, account: '', reason: '', complete: false, ...counts };
}

async function list(stream: Stream, before: number): Promise<proto.ListErasuresResponse> {
  const { incarnation } = stream.group;
  const erasures: proto.Erasure[] = [];
  for await (const erasure of stream.eraser.list(before)) {
    if (erasures.length === LIMITS.listedErasures) return { erasures, more: true, incarnation };
    erasures.push(toProto(erasure));
  }
  return { erasures, more: false, incarnation };
}

async function exportRecord(
  { stream }: StreamContext,
  request: proto.ExportErasuresRequest,
): Promise<ExportErasuresResponse> {
  requireIncarnation(stream, request.incarnation);
  const { erasureIndex } = stream.state;
  const from = logIndex(request.from > 0 ? Math.min(request.from, erasureIndex) : erasureIndex);
  const part = await stream.eraser.recordAt(from);
  const removed = from > 0 && part === undefined;
  return {
    incarnation: stream.group.incarnation,
    deltas: part?.counters.encode() ?? [],
    next: part?.previous ?? 0,
    removed,
    expiredThrough: Math.max(0, (part?.firstCounter ?? 0) - 1),
    ancestry: ancestryOf(stream),
  };
}

function toProto({ isComplete, ...erasure }: Erasure): proto.Erasure {
  return { complete: isComplete, ...erasure };
}

function holdersOf(stream: Stream, view: ClusterView): Holders {
  const { group, state } = stream;
  const { voters, outgoing, learners } = group.membership;
  const { streams, members, nextGroup, deleted = [] } = requireCluster(view).state;
  const placement = streams.find((each) => each.group === group.id)?.placement;
  // A node leaves the Raft configuration while its quarantined replica is replaced, but it still has those files.
  const assigned = placement?.replicas ?? members.map(({ actor }) => actor);
  const current = [...new Set([...voters, ...outgoing, ...learners, ...assigned])];
  const former = placement?.former?.filter((actor) => !current.includes(actor)) ?? [];
  const incarnations = state.ancestry.ancestors
    .map(({ incarnation }) => incarnation)
    .filter((ancestor) => !streams.some(({ incarnation }) => incarnation === ancestor));
  const isInherited = state.ancestry.counterGaps.some(({ index }) => index > state.erasureIndex);
  const ancestors = { incarnations, inheritedThrough: isInherited ? state.erasureIndex : undefined };
  const hasDeletedStreams = streams.length < nextGroup - 1;
  const mayHaveCopies = state.erasureIndex > 0 && incarnations.length > 0 && hasDeletedStreams;
  const mayHaveHeld = (actor: ActorId): boolean =>
    incarnations.some(
      (ancestor) => deleted.find((each) => each.incarnation === ancestor)?.holders.includes(actor) ?? true,
    );
  return {
    current,
    former,
    ancestry: mayHaveCopies ? { ancestors, members: members.map(({ actor }) => actor).filter(mayHaveHeld) } : undefined,
    incarnation: group.incarnation,
    erasureIndex: state.erasureIndex,
    backup: backupPurgeOf(stream, view),
  };
}

/** A backup that was turned off still holds the events, so it is reported too. */
function backupPurgeOf({ group }: Stream, view: ClusterView): proto.BackupPurge | undefined {
  const { backups } = requireCluster(view);
  const url = backups.url || view.backup?.state().url;
  if (!url) return undefined;
  const { index = 0, purgedThrough = 0 } = backups.uploaded[group.id] ?? {};
  return { url, hiddenThrough: index, purgedThrough };
}

async function localProgress(streams: Streams, request: ReplicaRequest): Promise<ReplicaProgress> {
  try {
    const stream = await findStream(streams, request.stream);
    requireIncarnation(stream, request.incarnation);
    const { awaitedIndex } = request;
    if (awaitedIndex > 0) await withTimeout(LIMITS.erasureHideMs, stream.group.state.reached(logIndex(awaitedIndex)));
    const { hiddenThrough, purgedThrough, processedBytes, problem, startsInMs } = stream.purge.progress;
    return { hiddenThrough, purgedThrough, processedBytes, problem, ...(startsInMs > 0 && { startsInMs }) };
  } catch (error) {
    if (!(error instanceof NoLocalReplicaError)) throw error;
    const { replica } = error;
    if (replica?.group.members.isBlockedByDisk !== true) return undefined;
    requireIncarnation(replica, request.incarnation);
    const { hiddenThrough, purgedThrough, processedBytes } = replica.purge.progress;
    const problem = 'its disk is too full to store new records; it will purge when you free disk space';
    return { hiddenThrough, purgedThrough, processedBytes, problem };
  }
}

/** Deletes the copies that a request selects, and returns the node's progress including any that remain. */
async function purgeCopies(
  copies: QuarantinedCopies,
  view: ClusterView,
  { incarnation, formerThrough, ancestors }: ReplicaRequest,
  progress: ReplicaProgress,
): Promise<ReplicaProgress> {
  const isFormer = progress === undefined && formerThrough !== undefined;
  if (!isFormer && ancestors === undefined) return progress;
  const { state } = requireCluster(view);
  const entry = state.streams.find((each) => each.incarnation === incarnation);
  if (isFormer && entry !== undefined)
    await copies.deleteFormer({ group: entry.group, incarnation, through: logIndex(formerThrough) });
  if (ancestors === undefined) return progress;
  if (entry === undefined || state.streams.some((each) => ancestors.incarnations.includes(each.incarnation)))
    throw new FlotillaError('NOT_READY', 'its list of streams is not up to date yet');
  const [path] = await copies.deleteAncestors(ancestors, (group) => deletedGroups(state, [group]).length > 0);
  if (path === undefined) return progress;
  const problem =
    `${path} is a copy of a deleted stream that may hold the erased events; ` +
    'salvage what you need from it, then remove it';
  return { hiddenThrough: progress?.hiddenThrough ?? 0, purgedThrough: 0, processedBytes: 0, problem };
}
