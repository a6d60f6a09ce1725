import { type Caller, counter, FlotillaError, unrestricted } from '../../base/index.ts';
import type { Cluster } from '../../cluster/index.ts';
import { BASELINE } from '../../operations/index.ts';
import type {
  BackupAgent,
  ExpiredErasure,
  ReplicaHead,
  Service,
  StreamLag,
  UploaderState,
} from '../../service/index.ts';
import { hasBackup } from '../../state-machines/cluster/index.ts';
import { hasRetention } from '../../state-machines/stream/index.ts';
import type { ErasureCounts, Stream } from '../../stream/index.ts';
import type { ClusterMember } from '../cluster-member.ts';
import type { DirectoryOrigin } from '../directory-origin.ts';
import type { NodeParts } from '../node-parts.ts';
import { Uploader, type UploaderObserver } from './uploader.ts';

type Parts = Pick<NodeParts, 'config' | 'directory' | 'environment' | 'logging' | 'metrics'> & {
  readonly origin: DirectoryOrigin;
};

/** Every member has one, because a node without `--backup-url` still serves its replicas and reports their lag. */
export class NodeBackup implements BackupAgent {
  /** Undefined if the node has no URL, or while it holds back its uploads. */
  uploader: Uploader | undefined;
  private readonly parts: Parts;
  private readonly member: ClusterMember;
  private readonly cluster: Cluster;
  private readonly service: Service;
  private readonly caller: Caller;
  private readonly observer: UploaderObserver;
  private readonly url: string;
  /** The first event of each replica that is not backed up, which would otherwise be read at every scrape. */
  private readonly oldest = new WeakMap<Stream, { readonly counter: number; readonly timeMs: number }>();

  constructor(parts: Parts, member: ClusterMember, service: Service) {
    const { backup: config, actor } = parts.config;
    const { cluster } = member.replication;
    const caller = unrestricted(`actor ${actor}`);
    this.parts = parts;
    this.member = member;
    this.cluster = cluster;
    this.service = service;
    this.caller = caller;
    this.observer = observerOf(parts);
    this.url = config?.url ?? '';
    parts.metrics.onCollect(() => this.mirror());
  }

  /** Starts uploading, unless the directory is a copy. Call it again when that has changed. */
  start(): void {
    const { member, cluster, service, caller } = this;
    const { directory, environment, origin } = this.parts;
    const { backup: config } = this.parts.config;
    if (config === undefined || origin.holdsUploads || this.uploader !== undefined) return;
    const parts = { config, directory, member, cluster, service, caller, clock: environment.clock };
    this.uploader = new Uploader(parts, this.observer);
    this.uploader.start();
  }

  state(): UploaderState {
    const { origin } = this.parts;
    const { url } = this;
    const problems = origin.holdsUploads ? [origin.describeHold(`uploads nothing to ${url}`)] : [];
    return { ...(this.uploader?.state ?? { url, canUpload: false, problems }), ...(origin.isCopy && { isCopy: true }) };
  }

  /** Call it once the node has caught up with the cluster's metadata. */
  logMissingUrl(): void {
    for (const warning of this.missingUrlWarnings()) this.parts.logging.logger('node').warn({}, warning);
  }

  async recheck(): Promise<'checked' | 'pending'> {
    return (await this.uploader?.recheck()) ?? 'checked';
  }

  async warnings(): Promise<string[]> {
    return (await this.uploader?.warnings()) ?? this.missingUrlWarnings();
  }

  /** These concern a member that has never had the cluster's URL. One that has had it refuses to start. */
  private missingUrlWarnings(): string[] {
    const { url } = this.cluster.backups;
    if (this.url !== '' || url === '' || this.parts.origin.needsNoBackup) return [];
    return [
      `the cluster has been backed up to ${url}, but this node has no --backup-url, so it cannot take over the ` +
        'uploads. Restart it with the backup options, or with --backup-url none if you have turned the backup off',
    ];
  }

  isTurnedOff(): boolean {
    const { url, copied } = this.cluster.backups;
    return this.url === '' && url !== '' && Object.keys(copied).length === 0 && this.parts.origin.needsNoBackup;
  }

  async prepareDeletion(name: string): Promise<void> {
    const { cluster } = this;
    const url = this.url || cluster.backups.url;
    const entry = cluster.streamNamed(name);
    if (url === '' || entry === undefined || entry.restoredBy !== undefined) return;
    await this.uploader?.flush();
    const actors = this.member.members.map(({ actor }) => actor);
    const surveys = await this.service.backupProgress.survey(this.caller, actors, 'heads');
    const heads = surveys.flatMap((survey) => survey.heads.filter(({ group }) => group === entry.group));
    const uploaded = cluster.backupPosition(entry.group, url) ?? { index: 0, lastCounter: 0 };
    // If no replica responds, assume that an event is missing, because nothing shows that the backup is complete.
    const lastCounter =
      heads.length === 0 ? uploaded.lastCounter + 1 : Math.max(...heads.map((head) => head.lastCounter));
    const erasureIndex = Math.max(0, ...heads.map((head) => head.erasureIndex));
    const missing = [
      ...(lastCounter > uploaded.lastCounter ? ['its last events'] : []),
      ...(erasureIndex > uploaded.index ? ['an erasure. Repeat that with "flotilla erase --backup"'] : []),
    ];
    if (missing.length > 0 && surveys.some((survey) => survey.url !== ''))
      this.observer.warning(
        `stream "${entry.name}" is being deleted, but its backup may lack ${missing.join(' and ')}`,
      );
    // Record the stream's end even if its backup is complete, so that a later loss of its newest objects is detected.
    const end = { incarnation: entry.incarnation, lastCounter, erasureIndex };
    if (cluster.has(BASELINE)) await cluster.changeBackups({ kind: 'deleting', end });
  }

  async findEraser(): ReturnType<BackupAgent['findEraser']> {
    const { cluster, service, caller } = this;
    if (this.url === '' && cluster.backups.url === '') return undefined;
    const actors = this.member.members.map(({ actor }) => actor);
    const surveys = await service.backupProgress.survey(caller, actors, 'none');
    const withUrl = surveys.filter(({ url }) => url !== '');
    const isOff = surveys.length === actors.length || this.parts.origin.needsNoBackup;
    if (withUrl.length === 0 && isOff) return undefined;
    // Prefer the member that uploads.
    const { self, leader } = cluster.group;
    const able = withUrl.filter(({ canUpload }) => canUpload);
    const chosen =
      able.find(({ actor }) => actor === leader) ??
      able[0] ??
      withUrl.find(({ actor }) => actor === self) ??
      withUrl[0];
    return (request) => service.backupProgress.eraseExpired(caller, { actor: chosen?.actor ?? self, ...request });
  }

  async eraseExpired(request: ExpiredErasure): Promise<ErasureCounts> {
    if (this.uploader !== undefined) return await this.uploader.eraseExpired(request);
    throw new FlotillaError('BACKUP_UNAVAILABLE', 'no reachable node uploads the backup; run "flotilla doctor"');
  }

  heads(): ReplicaHead[] {
    return [...this.member.replication.streams.all].map(({ group, state }) => ({
      group: group.id,
      commitIndex: group.commitIndex,
      isLeader: group.isEstablishedLeader,
      lastCounter: state.lastCounter,
      erasureIndex: state.erasureIndex,
      hasRetention: hasRetention(state.settings),
    }));
  }

  replica(name: string, incarnation: string): Stream {
    const stream = this.member.findStream(name);
    if (stream?.group.incarnation === incarnation) return stream;
    throw new FlotillaError('NOT_FOUND', `stream "${name}" was deleted, or has not reached this node yet`);
  }

  async lags(): Promise<StreamLag[]> {
    const { cluster, url } = this;
    const lags: StreamLag[] = [];
    if (url === '' && !hasBackup(cluster.backups)) return lags;
    for (const { name, group } of cluster.state.streams) {
      const stream = this.member.replication.streams.get(group);
      const timeMs = stream && (await this.timeOf(stream, cluster.backupPosition(group, url)?.lastCounter ?? 0));
      if (timeMs === undefined) continue;
      lags.push({ stream: name, lagMs: Math.max(1, Math.round(this.parts.environment.clock.utcMs() - timeMs)) });
    }
    return lags;
  }

  /** When the first retained event after a counter was appended, or undefined if there is none. */
  private async timeOf(stream: Stream, after: number): Promise<number | undefined> {
    const { group, state, first } = stream;
    const known = this.oldest.get(stream);
    if (known?.counter === after) return known.timeMs;
    const sought = state.ancestry.firstFrom(Math.max(after + 1, first.firstCounter));
    if (sought >= state.nextCounter) return undefined;
    try {
      const index = await group.indexOfCounter(counter(sought));
      const [record] = index === undefined ? [] : await group.readUnredacted(index, index, 1);
      if (record !== undefined) this.oldest.set(stream, { counter: after, timeMs: record.timeMs });
      return record?.timeMs;
    } catch (error) {
      if (error instanceof FlotillaError) return known?.timeMs;
      throw error;
    }
  }

  private async mirror(): Promise<void> {
    const { config, metrics } = this.parts;
    const { backup: gauges } = metrics;
    const { cluster, url } = this;
    const lags = this.isTurnedOff() ? [] : await this.lags();
    gauges.lag.set(Math.max(0, ...lags.map(({ lagMs }) => lagMs)) / 1000);
    gauges.interval.set((config.backup?.intervalMs ?? 0) / 1000);
    gauges.problems.set(this.state().problems.length);
    const streams = cluster.state.streams.map(({ name, group }) => ({ name, ...cluster.backupPosition(group, url) }));
    gauges.gaps.set(cluster.state.streams.filter(({ group }) => cluster.backups.uploaded[group]?.gap).length);
    gauges.lastTime.set(Math.max(0, ...streams.map(({ timeMs = 0 }) => timeMs)) / 1000);
    gauges.lastCounter.reset();
    for (const { name: stream, lastCounter = 0 } of streams.slice(0, config.measuredStreams))
      gauges.lastCounter.set({ stream }, lastCounter);
  }
}

function observerOf({ config, logging, environment }: Parts): UploaderObserver {
  const logger = logging.logger('node');
  const url = config.backup?.url;
  return {
    notice: (message) => logger.info({ url }, message),
    warning: (message) => {
      logger.warn({ url }, message);
      environment.warn?.('FLOTILLA_BACKUP_AT_RISK', `backup: ${message}`);
    },
    problem: (reason) => {
      logger.error({ url, reason }, 'the backup has a problem');
      environment.warn?.('FLOTILLA_BACKUP_PROBLEM', `backup: ${reason}`);
    },
  };
}
