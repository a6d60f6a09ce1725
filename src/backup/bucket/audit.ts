import { isDataLoss } from '../../storage/disk/index.ts';
import type { HistoryObjects, ListedObject } from './history-objects.ts';
import { extentsOf, type HistoryState } from './history-state.ts';
import { type HistoryView, listLog, readOrigin } from './history-view.ts';

interface Audit {
  readonly listing: readonly ListedObject[];
  /** By name, describes the objects that are missing or corrupt. */
  readonly damages: Map<string, string>;
  readonly archived: readonly string[];
}

/**
 * Compares the bucket with a view. It reads only `suspects` and the small objects that every restore needs, and
 * replaces a corrupt origin.
 */
export async function audit(objects: HistoryObjects, view: HistoryView, suspects: Iterable<string>): Promise<Audit> {
  const { state, origin } = view;
  // List twice, because an object that one listing omits would count as missing, or keep erased events after
  // their purge.
  const listed = [...(await listLog(objects, view)), ...(await objects.list('data')), ...(await objects.list('data'))];
  const present = new Map(listed.map((each) => [each.name, each]));
  const listing = [...present.values()];
  const wanted = new Set([...suspects, state.catalogues.at(-1)?.object]);
  const used = objectsOf(state);
  const damages = new Map<string, string>();
  for (const name of used) {
    const object = present.get(name);
    if (object === undefined) damages.set(name, objects.missingError(name).message);
    else if (wanted.has(name) && !object.isArchived)
      await objects.get(name).catch((error: unknown) => {
        if (!isDataLoss(error)) throw error;
        damages.set(name, error.message);
      });
  }
  const origins = listing.filter(({ kind, isArchived }) => kind === 'history' && !isArchived);
  if (origin !== undefined && origins.length > 0 && (await readOrigin(objects, origins)) === undefined)
    for (const name of origins) await objects.put(name, origin);
  const archived = listing.filter(({ name, isArchived }) => isArchived && (used.has(name) || name.startsWith('log/')));
  return { listing, damages, archived: archived.map(({ name }) => name) };
}

export function objectsOf(state: HistoryState): Set<string> {
  return new Set(extentsOf(state).map(({ object }) => object));
}
