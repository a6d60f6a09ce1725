import { type FlotillaError, LIMITS } from '../../base/index.ts';
import type { CatalogueCopy } from '../../codecs/index.ts';
import { audit, objectsOf } from './audit.ts';
import { emptied, expired, hasExpired, withFewerBegins } from './expiry.ts';
import { Generation } from './generation.ts';
import { type Bucket, HistoryObjects } from './history-objects.ts';
import type { HistoryState, StoredErasure, StreamState } from './history-state.ts';
import {
  damagesOf,
  EMPTY_VIEW,
  generationOf,
  type HistoryView,
  hasLostManifests,
  isSweptBefore,
  loadView,
  unmergedDeltasOf,
} from './history-view.ts';
import { heldDeltasOf, isExpiredLoss } from './losses.ts';
import { merged } from './merging.ts';
import { purged } from './purging.ts';
import { type Repairs, repaired } from './repair.ts';
import { sweep } from './sweep.ts';

/** What may be removed from a history now. */
export interface Removals {
  /** No restore needs to reach back further than this. */
  readonly cutoffMs: number;
  /** When a successor replaced the history, if one did. */
  readonly replacedMs?: number | undefined;
  /** Selects the erasures to purge. */
  due(stream: StreamState, state: HistoryState): readonly StoredErasure[];
}

export const NO_REMOVALS: Removals = { cutoffMs: Number.NEGATIVE_INFINITY, due: () => [] };

export interface MaintenanceOptions extends Bucket {
  readonly utcMs: () => number;
  readonly keepMs: number;
  readonly graceMs: number;
}

/** Merges, purges, expires and deletes the objects of one history. Several may run at once, which only wastes work. */
export class Maintenance {
  private readonly options: MaintenanceOptions;
  private readonly id: string;
  private audited = { generation: -1, atMs: 0 };
  /** The time since which every audit has found a problem. */
  private troubledMs: number | undefined;
  /** The objects that the next audit reads, because they could not be read before. */
  private suspects: ReadonlySet<string> = new Set();
  private damaged: readonly string[] = [];
  private archived: readonly string[] = [];
  /** A generation that cannot be swept until another manifest follows. */
  private unsweepable: number | undefined;
  /** Set if corruption or a held delta stopped the last purge or expiry. */
  private blocked: { readonly damages: readonly string[]; readonly untilMs: number } | undefined;
  /** Why the last sweep could not delete an object. */
  refusal: FlotillaError | undefined;

  constructor(options: MaintenanceOptions, id: string) {
    this.options = options;
    this.id = id;
  }

  get damages(): string[] {
    return [...new Set([...this.damaged, ...(this.blocked?.damages ?? [])])];
  }

  /** The problems with the bucket's settings, each with a remedy. */
  get problems(): string[] {
    const { archived, refusal } = this;
    const problems: string[] = [];
    if (archived.length > 0)
      problems.push(
        `a restore cannot read archived objects, and the backup has ${archived.length}, such as ${archived[0]}. ` +
          'Move them back to a standard storage class, and remove the lifecycle rule',
      );
    if (refusal !== undefined)
      problems.push(
        `${refusal.message}. Erased events stay until the bucket's locks and permissions allow deleting them`,
      );
    return problems;
  }

  hasRemovals({ state }: HistoryView, removals: Removals): boolean {
    if (this.blocked !== undefined && this.options.utcMs() < this.blocked.untilMs) return false;
    if (isObsolete(state, removals) || hasExpired(state, removals.cutoffMs)) return true;
    if (state.losses?.some((loss) => isExpiredLoss(loss, state, removals.cutoffMs))) return true;
    return state.streams.some((stream) => removals.due(stream, state).length > 0);
  }

  /** Makes no request if `known` shows nothing to do. `catalogue` replaces a damaged copy. Returns the new view. */
  async run(known: HistoryView, removals: Removals, catalogue?: CatalogueCopy): Promise<HistoryView> {
    let view = known;
    let hasRemoved = false;
    // The number of passes is limited, so that a steady backlog does not postpone the sweep.
    for (let pass = 0; pass < LIMITS.backupSmallObjects; pass++) {
      const removes: boolean = this.hasRemovals(view, removals);
      // Run another pass after a removal, because the removed data can be deleted only once another manifest follows.
      if (!removes && !hasRemoved && !this.needsManifest(view)) break;
      // Do not merge an incomplete view, because the sweep would delete the data that the new manifest omits.
      if (hasLostManifests(view)) break;
      view = await this.writeManifest(view, removes ? removals : NO_REMOVALS);
      hasRemoved = removes;
    }
    return await this.auditIfDue(view, catalogue);
  }

  private needsManifest(view: HistoryView): boolean {
    const { utcMs, graceMs, objectBytes = LIMITS.backupObjectBytes } = this.options;
    const { deltaBytes, manifests, isRepeat, skipped } = view;
    const deltas = unmergedDeltasOf(view);
    if (this.unsweepable === generationOf(view)) return true;
    if (skipped.length > 0 || deltas.length >= LIMITS.backupDeltas || deltaBytes >= objectBytes) return true;
    if (deltas.length > 0) return deltas.some(({ stamp }) => utcMs() - stamp >= LIMITS.backupDeltaAgeMs);
    const hasRivals = manifests.filter(({ number }) => number >= generationOf(view) - 1).length > 2;
    return (!isRepeat || hasRivals) && utcMs() - (manifests.at(-1)?.stamp ?? 0) >= graceMs;
  }

  private async writeManifest({ origin }: HistoryView, removals: Removals, repairs?: Repairs): Promise<HistoryView> {
    const { utcMs, keepMs } = this.options;
    const objects = new HistoryObjects(this.options, this.id);
    // The deltas are read again, so that a corrupt one is left out and its records are uploaded again.
    const view = await loadView(objects, { ...EMPTY_VIEW, origin }, 2 * objects.objectBytes);
    if (hasLostManifests(view)) return view;
    const generation = new Generation(objects, generationOf(view) + 1, utcMs);
    // `isSweptBefore` needs an earlier manifest, whose deletion shows that a purge is complete.
    const removes = generation.number > 1 && this.hasRemovals(view, removals);
    let state = repairs === undefined ? view.state : await repaired(generation, view, repairs);
    if (state === undefined) return await loadView(objects, view);
    if (removes) state = await withRemovals(generation, state, removals);
    const blocking = [...generation.damages];
    const isRepeat = !removes && repairs === undefined && unmergedDeltasOf(view).length + view.skipped.length === 0;
    if (!isRepeat) state = await merged(generation, state, removes);
    if (generation.damages.size > 0) {
      // Look for a newer manifest before recording a loss, because another writer may have replaced the
      // missing objects.
      const latest = await loadView(objects, view);
      if (latest.manifests.at(-1)?.name !== view.manifests.at(-1)?.name) return latest;
    }
    const streams = state.streams.map((stream) => ({
      ...withFewerBegins(stream, keepMs),
      erasures: stream.erasures.filter(({ purgedIn }) => !isSweptBefore(view, purgedIn)),
    }));
    const held = heldDeltasOf(state);
    const absorbed = [...view.absorbed, ...view.deltas.flatMap(({ name }) => (held.has(name) ? [] : name))];
    await generation.commit({ state: { ...state, streams }, absorbed, isRepeat });
    this.suspects = new Set([...this.suspects, ...objects.unreadable]);
    if (removes)
      this.blocked =
        blocking.length + held.size === 0 ? undefined : { damages: blocking, untilMs: utcMs() + LIMITS.backupAuditMs };
    return await loadView(objects, view);
  }

  /** Finds damage, repairs it while the replaced objects still exist, and only then deletes those. */
  private async auditIfDue(known: HistoryView, catalogue: CatalogueCopy | undefined): Promise<HistoryView> {
    const { utcMs, graceMs } = this.options;
    const atMs = utcMs();
    const objects = new HistoryObjects(this.options, this.id);
    const generation = known.manifests.findLast(({ stamp }) => atMs - stamp >= graceMs)?.number ?? 0;
    const isDamaged = (view: HistoryView): boolean => damagesOf(objects, view).length + this.suspects.size > 0;
    const wasDamaged = isDamaged(known);
    if (wasDamaged) this.troubledMs ??= atMs;
    if (generation === this.audited.generation && Math.abs(atMs - this.audited.atMs) < this.auditPauseMs())
      return known;
    const audited = wasDamaged ? await loadView(objects, { ...EMPTY_VIEW, origin: known.origin }) : known;
    const { listing, damages, archived } = await audit(objects, audited, this.suspects);
    this.archived = archived.map((name) => objects.urlOf(name));
    const repairs = { objects: new Set(damages.keys()), catalogue };
    const current = damages.size === 0 ? audited : await this.writeManifest(audited, NO_REMOVALS, repairs);
    const result = hasLostManifests(current) ? undefined : await sweep(objects, audited, listing, generation);
    this.refusal = result?.kind === 'refused' ? result.error : undefined;
    this.unsweepable = result?.kind === 'skipped' ? generation : undefined;
    const latest = await loadView(objects, current);
    const used = objectsOf(latest.state);
    for (const name of damages.keys()) if (!used.has(name)) damages.delete(name);
    this.suspects = new Set(damages.keys());
    this.damaged = [...damages.values()];
    if (this.troubledMs !== undefined && !isDamaged(latest)) this.blocked = undefined;
    this.troubledMs = isDamaged(latest) || this.problems.length > 0 ? (this.troubledMs ?? atMs) : undefined;
    this.audited = { generation, atMs };
    return latest;
  }

  /** A problem is checked again at once, and then after pauses that double. */
  private auditPauseMs(): number {
    if (this.troubledMs === undefined) return LIMITS.backupAuditMs;
    return Math.min(this.audited.atMs - this.troubledMs, LIMITS.backupRecheckMs);
  }
}

function isObsolete({ catalogues, uploadedMs = 0 }: HistoryState, { replacedMs, cutoffMs }: Removals): boolean {
  return replacedMs !== undefined && catalogues.length > 0 && Math.max(replacedMs, uploadedMs) < cutoffMs;
}

async function withRemovals(generation: Generation, before: HistoryState, removals: Removals): Promise<HistoryState> {
  if (isObsolete(before, removals)) return { ...emptied(before), losses: [] };
  const { cutoffMs } = removals;
  let state = hasExpired(before, cutoffMs) ? await expired(generation, before, cutoffMs) : before;
  if (state.losses) state = { ...state, losses: state.losses.filter((loss) => !isExpiredLoss(loss, state, cutoffMs)) };
  const holdsDeltas = heldDeltasOf(state).size > 0;
  const streams: StreamState[] = [];
  for (const stream of state.streams) {
    const result = await purged(generation, stream, removals.due(stream, state));
    // A held delta may have the same events, so the erasures stay pending.
    streams.push(holdsDeltas ? { ...stream, runs: result.runs, version: result.version } : result);
  }
  return { ...state, streams };
}
