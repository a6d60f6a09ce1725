import { FlotillaError } from '../../base/index.ts';
import { unlessDataLoss } from '../../storage/disk/index.ts';
import { objectsOf } from './audit.ts';
import type { HistoryObjects } from './history-objects.ts';
import { byIncarnation, type Manifest, tailOfStream } from './history-state.ts';
import type { HistoryView } from './history-view.ts';
import type { ObjectName } from './object-names.ts';

const DELETES_AT_ONCE = 8;
/** The limit of refused deletions per kind of object. It saves requests during an outage or a long lock. */
const REFUSALS_MAX = 32;

type SweepResult =
  | { readonly kind: 'done' }
  /** A manifest that the sweep must respect is missing or corrupt, or another sweep is further. */
  | { readonly kind: 'skipped' }
  | { readonly kind: 'refused'; readonly error: FlotillaError };

/**
 * Deletes the objects that no current or future manifest can need. `view` must have listed a manifest of `generation`.
 * `listing` must be more recent than `view`.
 *
 * This needs no lock and no clock. A manifest that a stalled writer has yet to upload counts only if it has at least
 * this generation. Its parent then has at least the previous one, and is listed here or descends from one that is. The
 * manifest can refer only to its parent's objects, to deltas that its parent has not absorbed, and to new objects that
 * are named after its own generation. All of those are kept.
 */
export async function sweep(
  objects: HistoryObjects,
  view: HistoryView,
  listing: readonly ObjectName[],
  generation: number,
): Promise<SweepResult> {
  // The first manifest has no parent to list.
  if (generation <= 1) return { kind: 'done' };
  const manifests = listing.filter(({ kind }) => kind === 'manifest');
  if (!manifests.some(({ number }) => number === generation - 1)) return { kind: 'skipped' };
  const used = objectsOf(view.state);
  let garbage = listing.filter(({ kind, name }) => (kind === 'delta' || name.startsWith('data/')) && !used.has(name));
  for (const { name } of manifests.filter(({ number }) => number >= generation - 1)) {
    const manifest = await unlessDataLoss(objects.get<Manifest>(name));
    if (manifest === undefined) return { kind: 'skipped' };
    garbage = garbage.filter(isUnneededBy(manifest.header, generation));
  }
  const refusals: FlotillaError[] = [];
  const remove = async ({ name }: ObjectName): Promise<boolean> => {
    try {
      await objects.delete(name);
      return true;
    } catch (error) {
      if (!(error instanceof FlotillaError) || error.code !== 'BACKUP_UNAVAILABLE') throw error;
      refusals.push(error);
      return false;
    }
  };
  const left = await removeAll(garbage, remove);
  for (const [at, manifest] of manifests.entries()) {
    const next = manifests[at + 1];
    if (next === undefined || manifest.number >= generation - 1) break;
    // Keep a manifest while objects that the next one replaces remain, because its deletion marks a purge as complete.
    if (!(await replacesNone(objects, next, left)) || !(await remove(manifest))) break;
  }
  const [error] = refusals;
  return error === undefined ? { kind: 'done' } : { kind: 'refused', error };
}

/** Returns the objects with data that are left. Those of one series sort by age, so locked ones come last. */
async function removeAll(
  garbage: readonly ObjectName[],
  remove: (object: ObjectName) => Promise<boolean>,
): Promise<ObjectName[]> {
  const left: ObjectName[] = [];
  const refusals = new Map<string, number>();
  const removeOne = async (object: ObjectName): Promise<void> => {
    const series = object.number === 0 ? 'probe' : object.kind + object.incarnation;
    if ((refusals.get(series) ?? 0) < REFUSALS_MAX && (await remove(object))) return;
    refusals.set(series, (refusals.get(series) ?? 0) + 1);
    if (series !== 'probe') left.push(object);
  };
  for (let at = 0; at < garbage.length; at += DELETES_AT_ONCE)
    await Promise.all(garbage.slice(at, at + DELETES_AT_ONCE).map(removeOne));
  return left;
}

/** Whether a manifest uses or precedes all these objects, so that none holds events which it has purged. */
async function replacesNone(
  objects: HistoryObjects,
  manifest: ObjectName,
  others: readonly ObjectName[],
): Promise<boolean> {
  if (others.length === 0) return true;
  const content = await unlessDataLoss(objects.get<Manifest>(manifest.name));
  return content !== undefined && !others.some(isUnneededBy(content.header, manifest.number + 1));
}

function isUnneededBy({ state, absorbed }: Manifest, generation: number): (object: ObjectName) => boolean {
  const used = objectsOf(state);
  const streams = byIncarnation(state);
  const deltas = new Set(absorbed);
  const listed = new Set([...state.listed, ...(state.losses ?? []).flatMap((loss) => loss.streams)]);
  return ({ name, kind, number, stamp, incarnation }) => {
    if (used.has(name)) return false;
    if (kind === 'delta') return deltas.has(name);
    if (kind !== 'upload') return number < generation;
    // Delete an upload only if the stream already has its records, because the delta that refers to it may
    // still arrive.
    const stream = streams.get(incarnation);
    if (stream !== undefined) return number <= tailOfStream(stream).index;
    return !listed.has(incarnation) && stamp < state.catalogueIndex;
  };
}
