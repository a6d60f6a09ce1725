import { LIMITS } from '../../base/index.ts';
import type { CatalogueCopy, LogTail } from '../../codecs/index.ts';
import type { DeletedEnd } from '../../state-machines/cluster/index.ts';
import { Ancestry } from '../../state-machines/stream/index.ts';
import type { BackupGap } from '../model/chunk-builder.ts';
import type { BackupSource } from './backup-source.ts';
import { withEnd } from './deltas.ts';
import { ancestorsOf, listHistories } from './histories.ts';
import { History } from './history.ts';
import { eraseInHistories, type HistorySearch } from './history-erasure.ts';
import { type Bucket, HistoryObjects } from './history-objects.ts';
import {
  byIncarnation,
  completeMsOf,
  gapsOfStream,
  type HistoryState,
  type StreamState,
  tailOfStream,
} from './history-state.ts';
import { damagesOf, type HistoryView, isSweptBefore, loadView } from './history-view.ts';
import { HistoryWriter, type UploadResult } from './history-writer.ts';
import {
  areRelated,
  erasuresWithin,
  historyIdsIn,
  inheritedErasures,
  isKeyMismatch,
  readableViewsOf,
  siblingsOf,
} from './lineage.ts';
import { Maintenance, type MaintenanceOptions, NO_REMOVALS, type Removals } from './maintenance.ts';
import { missedUploads } from './succession.ts';

export interface ContinuousBackupOptions extends Bucket {
  readonly clusterId: string;
  /** Distinguishes this cluster from a copy with the same id, after their logs have diverged. */
  readonly branch?: string | undefined;
  readonly keepMs: number;
  readonly purgeDelayMs: number;
  readonly utcMs: () => number;
}

export interface BackupStatus {
  readonly history: string;
  readonly uploadedMs: number | undefined;
  readonly streams: readonly StreamStatus[];
  /** Each is a sentence with a remedy. */
  readonly problems: readonly string[];
}

/** A state that may be intended. */
export interface BackupWarning {
  /** Warnings with the same key are dismissed together. It is valid in a file name. */
  readonly key: string;
  readonly message: string;
}

interface StreamStatus {
  readonly name: string;
  readonly incarnation: string;
  readonly tail: LogTail;
  /** All records that were committed by this time are in the bucket. */
  readonly completeMs: number | undefined;
  readonly lastCounter: number;
  readonly gaps: readonly BackupGap[];
  /** The events of all erasure records up to this index have been deleted from the bucket. */
  readonly purgedThrough: number;
}

interface Ancestor {
  readonly id: string;
  readonly maintenance: Maintenance;
  view: HistoryView;
}

/** A purge waits for this share of its delay beyond it, so that routine erasures share the rewriting. */
const PURGE_SLACK = 1 / 48;
const NAMED_STREAMS = 5;
const REPORTED_DAMAGES = 3;

/** Keeps a cluster's history in a bucket up to date (ADR 42). It has no timers. */
export class ContinuousBackup {
  private readonly options: ContinuousBackupOptions & MaintenanceOptions;
  private readonly id: string;
  private readonly writer: HistoryWriter;
  private readonly maintenance: Maintenance;
  /** Whether the last round found that the history is this cluster's. */
  private isCurrent = false;
  private catalogue: CatalogueCopy | undefined;
  /** The histories that this one replaces, newest first. */
  private ancestors: readonly Ancestor[] = [];
  private unreadableAncestor: string | undefined;
  private siblings: readonly string[] = [];
  /** The histories that replace this one, although its cluster is running. */
  private replacements: readonly string[] = [];
  /** The remaining histories that share events with this one, such as the original of a fork, or cannot be read. */
  private relatives: readonly string[] = [];
  private surveyedMs = Number.NEGATIVE_INFINITY;

  constructor(options: ContinuousBackupOptions) {
    const { clusterId, branch, keepMs, purgeDelayMs, utcMs } = options;
    this.options = { graceMs: Math.min(LIMITS.backupGraceMs, purgeDelayMs / 4, keepMs / 4), ...options };
    this.id = branch === undefined ? clusterId : `${clusterId}-${branch}`;
    this.writer = new HistoryWriter(options, this.id, utcMs);
    this.maintenance = new Maintenance(this.options, this.id);
  }

  /**
   * Rejects if the credentials or the key are wrong, or the bucket lacks what the cluster has `recorded`. Returns
   * whether the history exists. It writes nothing, and must not overlap with `upload`.
   */
  async check(recorded: ReadonlyMap<string, number> = new Map()): Promise<boolean> {
    this.surveyedMs = Number.NEGATIVE_INFINITY;
    await this.writer.check(recorded);
    return this.writer.view.origin !== undefined;
  }

  /** Whether the history, as last read, lacks the end of one of these streams and does not show that yet. */
  hasUnmarkedEnds(deleted: readonly DeletedEnd[]): boolean {
    const stored = byIncarnation(this.writer.view.state);
    return deleted.some((end) => {
      const stream = stored.get(end.incarnation);
      return stream !== undefined && withEnd(stream, end) !== stream;
    });
  }

  /** Rejects if the bucket refuses an upload. */
  checkWriting(): Promise<void> {
    return new HistoryObjects(this.options, this.id).checkWriting(this.options.utcMs());
  }

  /** Runs one round. Rejects if the bucket fails. Calls must not overlap. */
  async upload(source: BackupSource): Promise<UploadResult> {
    try {
      const result = await this.writer.upload(source);
      this.catalogue = source.catalogues.at(-1)?.copy;
      this.isCurrent = result.kind === 'uploaded';
      return result;
    } catch (error) {
      this.isCurrent = false;
      throw error;
    }
  }

  /** Searches the history as of the last round, and those that it replaces. A call may overlap with any other. */
  async erase(search: Omit<HistorySearch, 'purges' | 'utcMs'>): ReturnType<typeof eraseInHistories> {
    const { store, utcMs } = this.options;
    const own = new History({ objects: new HistoryObjects(this.options, this.id), view: this.writer.view }, []);
    const replaced = own.summary.replaces === undefined ? [] : ancestorsOf(own, await listHistories(store));
    return await eraseInHistories(store, [own, ...replaced], { purges: false, utcMs, ...search });
  }

  /** Does the background work that is due. A call may overlap with `upload`, but not with another call. */
  async maintain(): Promise<void> {
    if (!this.isCurrent) return;
    const { writer, maintenance } = this;
    const { view } = writer;
    const nowMs = this.options.utcMs();
    const own = this.removals(nowMs, []);
    const isStale = Math.abs(nowMs - this.surveyedMs) >= LIMITS.backupRecheckMs;
    if (isStale || maintenance.hasRemovals(view, own)) await this.survey(view, nowMs);
    const isContested = this.siblings.some((id) => !view.origin?.divergedFrom.includes(id));
    // Ancestors come first, so that they have lost an event by the time that its purge is reported.
    const successors = [view];
    for (const ancestor of isContested ? [] : this.ancestors) {
      const states = successors.map(({ state }) => state);
      const replacedMs = view.state.isSeeded ? successors.at(-1)?.origin?.createdMs : undefined;
      successors.push(ancestor.view);
      ancestor.view = await ancestor.maintenance.run(ancestor.view, { replacedMs, ...this.removals(nowMs, states) });
    }
    const latest = await maintenance.run(view, isContested ? NO_REMOVALS : own, this.catalogue);
    if (latest !== view) writer.adopt(latest, view);
  }

  status(): BackupStatus {
    const { state } = this.writer.view;
    const listed = new Set(state.listed);
    const streams = state.streams
      .filter(({ incarnation }) => listed.has(incarnation))
      .map((each) => this.statusOf(each));
    return { history: this.id, uploadedMs: state.uploadedMs, streams, problems: this.problems() };
  }

  get warnings(): BackupWarning[] {
    const relatives = this.relatives.map((id) => ({
      key: `history-${id}`,
      message:
        `${this.urlOf(id)} may share events with this cluster. Erasures do not reach that history, and cannot ` +
        'complete while it holds their events or cannot be read. If nobody needs it, delete its folder. If another ' +
        'cluster uploads there, give one of the two another --backup-url, and move its history',
    }));
    return [...this.missedUploadWarnings(), ...relatives];
  }

  private missedUploadWarnings(): BackupWarning[] {
    const [parent] = this.ancestors;
    const missed = parent === undefined ? [] : missedUploads(parent.view, this.writer.view);
    if (parent === undefined || missed.length === 0) return [];
    const more = missed.length > NAMED_STREAMS ? ` and ${missed.length - NAMED_STREAMS} more` : '';
    const message =
      'this cluster lacks events that the replaced one uploaded after the restore, in these streams: ' +
      `${missed.slice(0, NAMED_STREAMS).join(', ')}${more}. To get them before they expire, stop the replaced ` +
      `cluster and run "flotilla restore --history ${parent.id}"`;
    return [{ key: `uploads-${parent.id}`, message }];
  }

  private statusOf(stream: StreamState): StreamStatus {
    const { view, completeMs } = this.writer;
    const { name, incarnation, forks, erasures, blanks, blanksThrough, lastStartBlank } = stream;
    const tail = tailOfStream(stream);
    const unpurged = erasures.find(({ index, purgedIn }) => index !== undefined && !isSweptBefore(view, purgedIn));
    const missed = tail.index < blanksThrough ? [] : blanks.filter(([, last]) => last > lastStartBlank);
    return {
      name,
      incarnation,
      tail,
      completeMs: completeMs.get(incarnation) ?? completeMsOf(view.state, incarnation),
      lastCounter: new Ancestry(forks).lastThrough(tail.nextCounter - 1),
      gaps: gapsOfStream(stream, missed),
      purgedThrough: unpurged?.index === undefined ? tail.index : unpurged.index - 1,
    };
  }

  private problems(): string[] {
    const { view } = this.writer;
    const maintenances = [this.maintenance, ...this.ancestors.map(({ maintenance }) => maintenance)];
    const damages = [
      ...damagesOf(new HistoryObjects(this.options, this.id), view).map(({ message }) => message),
      ...maintenances.flatMap((each) => each.damages),
    ];
    const problems = damages
      .slice(0, REPORTED_DAMAGES)
      .map((damage) => `${damage}. Put back a copy of the object, or start a new backup with another --backup-url`);
    problems.push(...maintenances.flatMap((each) => each.problems));
    if (view.restart !== undefined)
      problems.push(
        `the backup that this cluster had uploaded to ${this.urlOf(this.id)} was gone, so it started a new one, ` +
          'without the earlier restore points. Check that the directory is mounted, or that AWS_ENDPOINT_URL is ' +
          `right. If the new backup is where it belongs, delete ${this.urlOf(this.id)}${view.restart}`,
      );
    for (const id of this.siblings)
      problems.push(
        view.origin?.divergedFrom.includes(id)
          ? `this cluster has diverged from the backup in ${this.urlOf(id)}, which it no longer expires or purges. ` +
              'Give copies of a cluster another --backup-url, and delete that folder if no cluster needs it'
          : `another cluster with the same id has a backup in ${this.urlOf(id)}, so nothing expires or is purged. ` +
              "Give the copy another --backup-url, and delete the copy's folder",
      );
    for (const id of this.replacements)
      problems.push(
        "a restore with --replace has replaced this cluster, so the new one's erasures also apply to this backup. " +
          `Stop this cluster or, if that was a mistake, stop the new one and delete ${this.urlOf(id)}`,
      );
    if (this.unreadableAncestor !== undefined)
      problems.push(
        `the replaced backup in ${this.urlOf(this.unreadableAncestor)} has another backup key, so it cannot expire ` +
          'or be purged. Delete that folder when you no longer need it',
      );
    return problems;
  }

  private urlOf(id: string): string {
    return new HistoryObjects(this.options, id).urlOf('');
  }

  private removals(nowMs: number, successors: readonly HistoryState[]): Removals {
    const { keepMs, purgeDelayMs } = this.options;
    return {
      cutoffMs: nowMs - keepMs,
      due: (stream, state) => {
        const all = [
          ...erasuresWithin(stream, state),
          ...successors.flatMap((each) => inheritedErasures(stream, each)),
        ];
        const due = all.filter(({ uploadedMs }) => nowMs - uploadedMs >= purgeDelayMs);
        const waitMs = successors.length > 0 ? 0 : purgeDelayMs * (1 + PURGE_SLACK);
        return due.some(({ uploadedMs }) => nowMs - uploadedMs >= waitMs) ? due : [];
      },
    };
  }

  /** Finds the related histories. */
  private async survey({ origin, state }: HistoryView, nowMs: number): Promise<void> {
    const { options } = this;
    const all = await historyIdsIn(options.store);
    this.siblings = siblingsOf(this.id, all);
    const known = new Map(this.ancestors.map((each) => [each.id, each]));
    const found = new Map<string, Ancestor>();
    let id = origin?.replaces;
    try {
      while (id !== undefined && !found.has(id)) {
        const view = await loadView(new HistoryObjects(options, id), known.get(id)?.view);
        found.set(id, { id, view, maintenance: known.get(id)?.maintenance ?? new Maintenance(options, id) });
        id = view.origin?.replaces;
      }
      this.unreadableAncestor = undefined;
    } catch (error) {
      if (!isKeyMismatch(error)) throw error;
      this.unreadableAncestor = id;
    }
    this.ancestors = [...found.values()];
    const otherIds = all.filter((each) => each !== this.id && !found.has(each));
    const views = await readableViewsOf(options.store, otherIds);
    this.replacements = otherIds.filter((other) => views.get(other)?.origin?.replaces === this.id);
    const mayBeRelated = (view: HistoryView | undefined): boolean =>
      view === undefined || areRelated(state, view.state);
    this.relatives = otherIds
      .filter((other) => mayBeRelated(views.get(other)))
      .filter((other) => !this.siblings.includes(other) && !this.replacements.includes(other));
    this.surveyedMs = nowMs;
  }
}
