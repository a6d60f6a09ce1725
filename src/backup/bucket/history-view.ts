import { isDataLoss, unlessDataLoss } from '../../storage/disk/index.js';
import { applyDelta, type Delta } from './deltas.js';
import type { HistoryObjects } from './history-objects.js';
import { EMPTY_STATE, type Manifest, type Origin } from './history-state.js';
import { type ObjectName, restartOf } from './object-names.js';

/** A history as one listing showed it: the newest manifest, and the deltas that it has not absorbed. */
export interface HistoryView extends Manifest {
  readonly origin: (Origin & { readonly createdMs: number }) | undefined;
  /** The object which shows that the history was lost and started again. An unmarked origin disproves that. */
  readonly restart?: string | undefined;
  /** All listed manifests, oldest first. */
  readonly manifests: readonly ObjectName[];
  /** The manifests that were skipped because they are corrupt. */
  readonly skipped: readonly string[];
  /** The deltas that `state` includes besides the manifest's, and the size of their bodies. */
  readonly deltas: readonly ObjectName[];
  readonly deltaBytes: number;
}

export const EMPTY_VIEW: HistoryView = {
  origin: undefined,
  manifests: [],
  skipped: [],
  state: EMPTY_STATE,
  absorbed: [],
  isRepeat: true,
  deltas: [],
  deltaBytes: 0,
};

/** Reads only the objects that `known` lacks. It applies no more deltas once their size reaches `maxDeltaBytes`. */
export async function loadView(
  objects: HistoryObjects,
  known = EMPTY_VIEW,
  maxDeltaBytes = Number.POSITIVE_INFINITY,
): Promise<HistoryView> {
  for (let listing = await objects.list('log'); ; ) {
    const view = await viewOfListing(objects, listing, known, maxDeltaBytes);
    if (view.skipped.length + view.state.lost.length === 0) return view;
    // Listed objects can also be missing because a merge has replaced them since.
    listing = await objects.list('log');
    if (listing.findLast(({ kind }) => kind === 'manifest')?.name === view.manifests.at(-1)?.name) return view;
  }
}

async function viewOfListing(
  objects: HistoryObjects,
  listing: readonly ObjectName[],
  known: HistoryView,
  maxDeltaBytes: number,
): Promise<HistoryView> {
  const origins = listing.filter(({ kind }) => kind === 'history');
  const manifests = listing.filter(({ kind }) => kind === 'manifest');
  const unabsorbed = ({ absorbed }: Manifest): ObjectName[] => {
    const names = new Set(absorbed);
    return listing.filter(({ kind, name }) => kind === 'delta' && !names.has(name));
  };
  const cached = known.restart === undefined ? known.origin : undefined;
  const origin = origins.length === 0 ? undefined : (cached ?? (await readOrigin(objects, origins)));
  const expected = unabsorbed(known);
  const continues =
    known.manifests.at(-1)?.name === manifests.at(-1)?.name &&
    known.deltas.every(({ name }, at) => name === expected[at]?.name);
  const base = continues ? known : await readNewest(objects, manifests);
  const listed = new Set(listing.map(({ name }) => name));
  let view: HistoryView = { ...base, origin, restart: restartIn(listing), manifests };
  for (const name of unabsorbed(base).slice(base.deltas.length)) {
    if (view.deltaBytes >= maxDeltaBytes) break;
    try {
      const { header, body } = await objects.get<Delta>(name.name);
      view = await withDelta(objects, view, name, header, body.byteLength);
    } catch (error) {
      if (!isDataLoss(error)) throw error;
      view = await withDelta(objects, view, name, undefined, 0);
    }
  }
  return { ...view, absorbed: view.absorbed.filter((name) => listed.has(name)) };
}

function restartIn(listing: readonly ObjectName[]): string | undefined {
  const marks = listing.filter(({ kind }) => kind === 'history').map((origin) => restartOf(origin).name);
  return marks.every((mark) => listing.some(({ name }) => name === mark)) ? marks[0] : undefined;
}

export async function withDelta(
  objects: HistoryObjects,
  view: HistoryView,
  name: ObjectName,
  delta: Delta | undefined,
  bytes: number,
): Promise<HistoryView> {
  const state = await applyDelta(objects, view.state, name, delta);
  return { ...view, state, deltas: [...view.deltas, name], deltaBytes: view.deltaBytes + bytes };
}

/** Reads only the object that starts a history. */
export async function loadOrigin(objects: HistoryObjects): Promise<HistoryView['origin']> {
  const names = (await objects.list('log')).filter(({ kind }) => kind === 'history');
  return await readOrigin(objects, names);
}

async function readOrigin(objects: HistoryObjects, names: readonly ObjectName[]): Promise<HistoryView['origin']> {
  for (const { name, stamp } of names) {
    const content = await unlessDataLoss(objects.get<Origin>(name));
    if (content !== undefined) return { createdMs: stamp, ...content.header };
  }
  return undefined;
}

async function readNewest(objects: HistoryObjects, manifests: readonly ObjectName[]): Promise<HistoryView> {
  const skipped: string[] = [];
  for (const { name } of manifests.toReversed()) {
    const content = await unlessDataLoss(objects.get<Manifest>(name));
    if (content !== undefined) return { ...EMPTY_VIEW, ...content.header, skipped };
    skipped.push(name);
  }
  return { ...EMPTY_VIEW, skipped };
}

export function generationOf({ manifests }: HistoryView): number {
  return manifests.at(-1)?.number ?? 0;
}

/** Whether all objects that this generation replaced have been deleted. Manifests are deleted after their objects. */
export function isSweptBefore({ manifests }: HistoryView, generation: number | undefined): boolean {
  const [oldest, next] = manifests;
  if (generation === undefined || oldest === undefined || next === undefined) return false;
  return oldest.number >= generation && next.number > generation;
}

/** Describes the corruption that is known without reading any data. */
export function damagesOf(objects: HistoryObjects, view: HistoryView): string[] {
  return [...view.skipped, ...view.state.lost].map((name) => `${objects.urlOf(name)} is missing or corrupt`);
}
