import { type Caller, counter, FlotillaError, unrestricted } from '../../base/index.js';
import type { Cluster } from '../../cluster/index.js';
import { BASELINE } from '../../operations/index.js';
import type { BackupAgent, ReplicaHead, Service, StreamLag, UploaderState } from '../../service/index.js';
import { hasBackup } from '../../state-machines/cluster/index.js';
import type { Stream } from '../../stream/index.js';
import type { ClusterMember } from '../cluster-member.js';
import type { NodeParts } from '../node-parts.js';
import { dismissalPath, missingUrlWarnings, NO_URL } from './backup-warnings.js';
import { Uploader, type UploaderObserver } from './uploader.js';

type Parts = Pick<NodeParts, 'config' | 'directory' | 'environment' | 'logging' | 'metrics'>;

/** Every member has one, because a node without `--backup-url` still serves its replicas and reports their lag. */
export class NodeBackup implements BackupAgent {
  readonly uploader: Uploader | undefined;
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
    const { clock } = parts.environment;
    const { cluster } = member.replication;
    const caller = unrestricted(`actor ${actor}`);
    this.parts = parts;
    this.member = member;
    this.cluster = cluster;
    this.service = service;
    this.caller = caller;
    this.observer = observerOf(parts);
    this.url = config?.url ?? '';
    this.uploader =
      config &&
      new Uploader({ config, directory: parts.directory, member, cluster, service, caller, clock }, this.observer);
    parts.metrics.onCollect(() => this.mirror());
  }

  state(): UploaderState {
    return this.uploader?.state ?? { url: '', canUpload: false, problems: [] };
  }

  /** Call it once the node has caught up with the cluster's metadata. */
  async checkAtStart(): Promise<void> {
    const { directory } = this.parts;
    if (this.uploader === undefined) for (const warning of await this.warnings()) this.observer.warning(warning);
    else await directory.disk.remove(dismissalPath(directory, NO_URL));
  }

  async recheck(): Promise<'checked' | 'pending'> {
    return (await this.uploader?.recheck()) ?? 'checked';
  }

  warnings(): Promise<string[]> {
    return this.uploader?.warnings() ?? missingUrlWarnings(this.parts, this.cluster.backups.url);
  }

  async isTurnedOff(): Promise<boolean> {
    const { url, copied } = this.cluster.backups;
    if (this.url !== '' || url === '' || Object.keys(copied).length > 0) return false;
    return (await this.warnings()).length === 0;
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

  heads(): ReplicaHead[] {
    return [...this.member.replication.streams.all].map(({ group, state }) => ({
      group: group.id,
      commitIndex: group.commitIndex,
      isLeader: group.isEstablishedLeader,
      lastCounter: state.lastCounter,
      erasureIndex: state.erasureIndex,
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
    const lags = (await this.isTurnedOff()) ? [] : await this.lags();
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
