import { unlessDataLoss } from '../../storage/disk/index.js';
import type { HistoryObjects } from './history-objects.js';
import { byIncarnation, extentsOf, type HistoryState, type Manifest, tailOfStream } from './history-state.js';
import type { HistoryView } from './history-view.js';
import type { ObjectName } from './object-names.js';

const DELETES_AT_ONCE = 8;

/**
 * Deletes the objects that no current or future manifest can need. `view` must have listed a manifest of `generation`.
 * Returns the objects of `view` that are missing.
 *
 * This needs no lock and no clock. A manifest that a stalled writer has yet to upload counts only if it has at least
 * this generation. Its parent then has at least the previous one, and is listed here or descends from one that is. The
 * manifest can refer only to its parent's objects, to deltas that its parent has not absorbed, and to new objects that
 * are named after its own generation. All of those are kept.
 */
export async function sweep(objects: HistoryObjects, view: HistoryView, generation: number): Promise<string[]> {
  const log = await objects.list('log');
  const data = await objects.list('data');
  const used = objectsOf(view.state);
  const present = new Set([...log, ...data].map(({ name }) => name));
  const missing = [...used].filter((name) => !present.has(name));
  const manifests = log.filter(({ kind }) => kind === 'manifest');
  // The first manifest has no parent to list. A missing later one means that another sweep is further.
  if (!manifests.some(({ number }) => number === generation - 1)) return missing;

  let garbage = [...log.filter(({ kind }) => kind === 'delta'), ...data].filter(({ name }) => !used.has(name));
  for (const { name } of manifests.filter(({ number }) => number >= generation - 1)) {
    const manifest = await unlessDataLoss(objects.get<Manifest>(name));
    if (manifest === undefined) return missing;
    garbage = garbage.filter(isUnneededBy(manifest.header, generation));
  }
  for (let at = 0; at < garbage.length; at += DELETES_AT_ONCE)
    await Promise.all(garbage.slice(at, at + DELETES_AT_ONCE).map(({ name }) => objects.delete(name)));
  for (const { name, number } of manifests) if (number < generation - 1) await objects.delete(name);
  return missing;
}

export function objectsOf(state: HistoryState): Set<string> {
  return new Set(extentsOf(state).map(({ object }) => object));
}

function isUnneededBy({ state, absorbed }: Manifest, generation: number): (object: ObjectName) => boolean {
  const [used, streams] = [objectsOf(state), byIncarnation(state)];
  const [deltas, listed] = [new Set(absorbed), new Set(state.listed)];
  return ({ name, kind, number, stamp, incarnation }) => {
    if (used.has(name)) return false;
    if (kind === 'delta') return deltas.has(name);
    if (kind !== 'upload') return number < generation;
    // The delta that refers to an upload may still arrive, but it has no effect if the records are already there.
    const stream = streams.get(incarnation);
    if (stream !== undefined) return number <= tailOfStream(stream).index;
    return !listed.has(incarnation) && stamp < state.catalogueIndex;
  };
}
