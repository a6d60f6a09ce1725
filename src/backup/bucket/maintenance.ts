import { LIMITS } from '../../base/index.js';
import { emptied, expired, hasExpired, withFewerBegins } from './expiry.js';
import { Generation } from './generation.js';
import { type Bucket, HistoryObjects } from './history-objects.js';
import type { HistoryState, StoredErasure, StreamState } from './history-state.js';
import { EMPTY_VIEW, generationOf, type HistoryView, isSweptBefore, loadView } from './history-view.js';
import { merged } from './merging.js';
import { purged } from './purging.js';
import { objectsOf, sweep } from './sweep.js';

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
  private swept = { generation: -1, atMs: 0 };
  private missing: readonly string[] = [];
  /** The corruption that the last merge met, and that which stopped the last purge or expiry. */
  private unmerged: readonly string[] = [];
  private blocked: { readonly damages: readonly string[]; readonly untilMs: number } | undefined;

  constructor(options: MaintenanceOptions, id: string) {
    this.options = options;
    this.id = id;
  }

  get damages(): string[] {
    return [...new Set([...this.missing, ...this.unmerged, ...(this.blocked?.damages ?? [])])];
  }

  hasRemovals({ state }: HistoryView, removals: Removals): boolean {
    if (this.blocked !== undefined && this.options.utcMs() < this.blocked.untilMs) return false;
    if (isObsolete(state, removals) || hasExpired(state, removals.cutoffMs)) return true;
    return state.streams.some((stream) => removals.due(stream, state).length > 0);
  }

  /** Makes no request if `known` shows nothing to do. Returns the view afterwards. */
  async run(known: HistoryView, removals: Removals): Promise<HistoryView> {
    let view = known;
    let hasRemoved = false;
    // The number of passes is limited, so that a steady backlog does not postpone the sweep.
    for (let pass = 0; pass < LIMITS.backupSmallObjects; pass++) {
      const removes: boolean = this.hasRemovals(view, removals);
      // Removed data can be deleted only once another manifest follows.
      if (!removes && !hasRemoved && !this.needsManifest(view)) break;
      if (hasLostManifests(view)) return view;
      view = await this.writeManifest(view, removes ? removals : NO_REMOVALS);
      hasRemoved = removes;
    }
    return await this.sweepIfDue(view);
  }

  private needsManifest(view: HistoryView): boolean {
    const { utcMs, graceMs, objectBytes = LIMITS.backupObjectBytes } = this.options;
    const { deltas, deltaBytes, manifests, isRepeat, skipped } = view;
    if (skipped.length > 0 || deltas.length >= LIMITS.backupDeltas || deltaBytes >= objectBytes) return true;
    if (deltas.length > 0) return deltas.some(({ stamp }) => utcMs() - stamp >= LIMITS.backupDeltaAgeMs);
    const hasRivals = manifests.filter(({ number }) => number >= generationOf(view) - 1).length > 2;
    return (!isRepeat || hasRivals) && utcMs() - (manifests.at(-1)?.stamp ?? 0) >= graceMs;
  }

  private async writeManifest({ origin }: HistoryView, removals: Removals): Promise<HistoryView> {
    const { utcMs, keepMs } = this.options;
    const objects = new HistoryObjects(this.options, this.id);
    // The deltas are read again, so that a corrupt one is left out and its records are uploaded again.
    const view = await loadView(objects, { ...EMPTY_VIEW, origin }, 2 * objects.objectBytes);
    if (hasLostManifests(view)) return view;
    const generation = new Generation(objects, generationOf(view) + 1, utcMs);
    // `isSweptBefore` needs an earlier manifest, whose deletion shows that a purge is complete.
    const removes = generation.number > 1 && this.hasRemovals(view, removals);
    let state = removes ? await withRemovals(generation, view.state, removals) : view.state;
    const blocking = [...generation.damages];
    const isRepeat = !removes && view.deltas.length + view.skipped.length === 0;
    if (!isRepeat) state = await merged(generation, state, removes);
    if (generation.damages.size > 0) {
      // Objects also disappear if another writer has replaced them.
      const latest = await loadView(objects, view);
      if (latest.manifests.at(-1)?.name !== view.manifests.at(-1)?.name) return latest;
    }
    const streams = state.streams.map((stream) => ({
      ...withFewerBegins(stream, keepMs),
      erasures: stream.erasures.filter(({ purgedIn }) => !isSweptBefore(view, purgedIn)),
    }));
    const absorbed = [...view.absorbed, ...view.deltas.map(({ name }) => name)];
    await generation.commit({ state: { ...state, streams }, absorbed, isRepeat });
    if (!isRepeat) this.unmerged = [...generation.damages];
    if (removes)
      this.blocked = blocking.length === 0 ? undefined : { damages: blocking, untilMs: utcMs() + LIMITS.backupAuditMs };
    return await loadView(objects, view);
  }

  private async sweepIfDue(view: HistoryView): Promise<HistoryView> {
    const { utcMs, graceMs } = this.options;
    const atMs = utcMs();
    const generation = view.manifests.findLast(({ stamp }) => atMs - stamp >= graceMs)?.number ?? 0;
    if (generation === this.swept.generation && atMs - this.swept.atMs < LIMITS.backupAuditMs) return view;
    const objects = new HistoryObjects(this.options, this.id);
    const missing = await sweep(objects, view, generation);
    const latest = await loadView(objects, view);
    const used = objectsOf(latest.state);
    this.missing = missing.filter((name) => used.has(name)).map((name) => objects.missingError(name).message);
    this.swept = { generation, atMs };
    return latest;
  }
}

/** Nothing may be written then, because an empty manifest would cause all data to be deleted. */
function hasLostManifests({ manifests, skipped }: HistoryView): boolean {
  return manifests.length > 1 && skipped.length === manifests.length;
}

function isObsolete({ catalogues, uploadedMs = 0 }: HistoryState, { replacedMs, cutoffMs }: Removals): boolean {
  return replacedMs !== undefined && catalogues.length > 0 && Math.max(replacedMs, uploadedMs) < cutoffMs;
}

async function withRemovals(generation: Generation, before: HistoryState, removals: Removals): Promise<HistoryState> {
  if (isObsolete(before, removals)) return emptied(before);
  const { cutoffMs } = removals;
  const state = hasExpired(before, cutoffMs) ? await expired(generation, before, cutoffMs) : before;
  const streams: StreamState[] = [];
  for (const stream of state.streams) streams.push(await purged(generation, stream, removals.due(stream, state)));
  return { ...state, streams };
}
