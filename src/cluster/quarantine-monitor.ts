import { Semaphore } from '../async/index.ts';
import { type GroupId, LIMITS } from '../base/index.ts';
import { type CatalogueEntry, streamOf } from '../state-machines/cluster/index.ts';
import { CLUSTER_GROUP, type Cluster } from './cluster.ts';
import { isTrueInTime, ReconcilingLoop, type ReconcilingLoopOptions, type StepOutcome } from './reconciling-loop.ts';

/** A directory of quarantined replicas. */
interface Folder {
  readonly path: string;
  /** Undefined if the directory cannot be read. */
  readonly groups: readonly GroupId[] | undefined;
}

export interface QuarantineMonitorOptions extends ReconcilingLoopOptions {
  readonly cluster: Pick<Cluster, 'state'> & { readonly group: Pick<Cluster['group'], 'confirmReadIndex'> };
  readonly folders: () => Promise<readonly Folder[]>;
  /** Whether a majority of the stream's replicas confirms a leader. */
  readonly hasMajority: (stream: CatalogueEntry) => Promise<boolean>;
}

const GUIDE = 'see "Quarantined data" in docs/operations/recovery.md';

/**
 * Warns the operator about streams that may depend on this node's quarantined data, until that data is removed. A
 * stream is safe if a majority confirms a leader, because it then has all acknowledged events. Its replica count is not
 * enough, since it may have been moving or have lost another replica.
 */
export class QuarantineMonitor extends ReconcilingLoop {
  /** One warning per quarantine directory. */
  warnings: readonly string[] = [];
  private readonly options: QuarantineMonitorOptions;
  /** Raft groups with a confirmed majority. They are not checked again, because each check wakes them. */
  private readonly confirmed = new Set<GroupId>();
  private readonly semaphore = new Semaphore(LIMITS.quarantineConcurrentChecks);

  constructor(options: QuarantineMonitorOptions) {
    super(options);
    this.options = options;
  }

  /**
   * Checks a Raft group again after one of its replicas was quarantined, because its stream may have lost its majority.
   */
  recheck(group: GroupId): void {
    this.confirmed.delete(group);
    this.check();
  }

  protected override get retryMs(): number {
    return LIMITS.quarantineCheckMs;
  }

  protected override async step(): Promise<StepOutcome> {
    const folders = await this.options.folders();
    // Warn before the checks, which may be slow or never succeed.
    if (this.warnings.length !== folders.length) this.report(folders);
    if (folders.length === 0) return 'nothing';
    const { cluster, hasMajority } = this.options;
    await this.confirm(CLUSTER_GROUP, () => cluster.group.confirmReadIndex().then(() => true));
    const streams = new Set(folders.flatMap((folder) => this.unconfirmedIn(folder) ?? []));
    await Promise.all(
      [...streams].map((entry) => this.semaphore.run(() => this.confirm(entry.group, () => hasMajority(entry)))),
    );
    if (!this.ended.aborted) this.report(folders);
    return 'later';
  }

  private async confirm(group: GroupId, ask: () => Promise<boolean>): Promise<void> {
    if (this.ended.aborted || this.confirmed.has(group)) return;
    if (await isTrueInTime(this.options.clock, ask)) this.confirmed.add(group);
  }

  /** Returns undefined until group 0 is confirmed, because a stale catalogue makes streams look deleted. */
  private unconfirmedIn({ groups }: Folder): CatalogueEntry[] | undefined {
    if (!this.confirmed.has(CLUSTER_GROUP)) return undefined;
    const { state } = this.options.cluster;
    return groups?.filter((group) => !this.confirmed.has(group)).flatMap((group) => streamOf(state, group) ?? []);
  }

  private report(folders: readonly Folder[]): void {
    const logged = this.warnings;
    this.warnings = folders.map((folder) => {
      const streams = this.unconfirmedIn(folder)?.map(({ name, group }) => `${name} (group ${group})`);
      const warning = warningOf(folder.path, streams);
      if (!logged.includes(warning)) this.options.logger.warn({ setAside: folder.path, streams }, warning);
      return warning;
    });
  }
}

function warningOf(path: string, streams: readonly string[] | undefined): string {
  if (streams?.length === 0)
    return (
      `${path} uses disk space until you remove it; ` +
      `each of its streams has regained a majority or was deleted; ${GUIDE}`
    );
  const keep = `keep ${path}: it may hold the only copy of acknowledged events`;
  if (streams === undefined) return `${keep}; the affected streams are not known yet; ${GUIDE}`;
  const named = streams.slice(0, LIMITS.streamsInWarning);
  const more = streams.length > named.length ? ` and ${streams.length - named.length} more (see the log)` : '';
  return (
    `${keep} of these streams, which have no reachable majority: ` +
    `${named.join(', ')}${more}. If this persists while all members are running, rescue their events; ${GUIDE}`
  );
}
