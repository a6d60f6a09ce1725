import { isDataLoss, unlessDataLoss } from '../../storage/disk/index.ts';
import { applyDelta, type Delta } from './deltas.ts';
import type { HistoryObjects, ListedObject } from './history-objects.ts';
import { EMPTY_STATE, type HistoryState, type Loss, type Manifest, type Origin } from './history-state.ts';
import { heldDeltasOf, lastingLossesOf, withoutRepairedLosses } from './losses.ts';
import { type ObjectName, restartOf } from './object-names.ts';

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
  /** The deltas that the manifest has applied as far as possible, but not absorbed. */
  readonly held: ReadonlySet<string>;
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
  held: new Set(),
};

const RELISTINGS = 3;

/** Reads only the objects that `known` lacks. It applies no more deltas once their size reaches `maxDeltaBytes`. */
export async function loadView(
  objects: HistoryObjects,
  known = EMPTY_VIEW,
  maxDeltaBytes = Number.POSITIVE_INFINITY,
): Promise<HistoryView> {
  for (let listing = await listLog(objects, known); ;) {
    const view = await viewOfListing(objects, listing, known, maxDeltaBytes);
    if (view.skipped.length + view.state.lost.length === 0) return view;
    // List again, because a merge may have replaced the missing objects since the last listing.
    listing = await listLog(objects);
    if (newestManifestIn(listing) === view.manifests.at(-1)?.name) return view;
  }
}

/** Reads a history as if the manifests from `generation` on had not been written. */
export async function loadViewBefore(objects: HistoryObjects, generation: number): Promise<HistoryView> {
  const listing = (await listLog(objects)).filter(({ kind, number }) => kind !== 'manifest' || number < generation);
  return await viewOfListing(objects, listing, EMPTY_VIEW, Number.POSITIVE_INFINITY);
}

/**
 * Trusts a listing that has all known objects. Otherwise it combines two that end with the same manifest, because
 * nothing else would reveal an omitted last delta.
 */
export async function listLog(objects: HistoryObjects, known = EMPTY_VIEW): Promise<ListedObject[]> {
  let earlier = await objects.list('log');
  if (hasAllOf(earlier, known)) return earlier;
  let later = await objects.list('log');
  for (let tries = 0; newestManifestIn(earlier) !== newestManifestIn(later); tries++) {
    // Limit the attempts, because a busy cluster can merge during every long listing.
    if (tries === RELISTINGS) return later;
    [earlier, later] = [later, await objects.list('log')];
  }
  const byName = new Map([...earlier, ...later].map((each) => [each.name, each]));
  return [...byName.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
}

function newestManifestIn(listing: readonly ObjectName[]): string | undefined {
  return listing.findLast(({ kind }) => kind === 'manifest')?.name;
}

/** False also if the view is empty, and so confirms nothing. */
function hasAllOf(listing: readonly ObjectName[], { manifests, deltas, absorbed }: HistoryView): boolean {
  const listed = new Set(listing.map(({ name }) => name));
  const known = [...absorbed, ...[...manifests, ...deltas].map(({ name }) => name)];
  return known.length > 0 && known.every((name) => listed.has(name)) && listing.some(({ kind }) => kind === 'history');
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
  const deltaBytes = view.deltaBytes + (view.held.has(name.name) ? 0 : bytes);
  return { ...view, state, deltas: [...view.deltas, name], deltaBytes };
}

/** The deltas for which a new manifest would make a difference. */
export function unmergedDeltasOf({ deltas, held, state }: HistoryView): ObjectName[] {
  const stillHeld = heldDeltasOf(state);
  return deltas.filter(({ name }) => !held.has(name) || !stillHeld.has(name));
}

export async function readOrigin(
  objects: HistoryObjects,
  names: readonly ObjectName[],
): Promise<HistoryView['origin']> {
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
    if (content !== undefined) {
      const state = withoutRepairedLosses(content.header.state);
      return { ...EMPTY_VIEW, ...content.header, state, skipped, held: heldDeltasOf(state) };
    }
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

/** Only the generation before the newest is sure to have all its objects, and the deltas after it. */
export function hasLostManifests(view: HistoryView): boolean {
  return (view.manifests.at(-1 - view.skipped.length)?.number ?? 0) < generationOf(view) - 1;
}

export interface Damage {
  readonly message: string;
  /** The incarnations of the streams that may lack records. If absent, anything may be affected. */
  readonly streams?: readonly string[];
}

/** Describes the corruption that is known without reading any data. */
export function damagesOf(objects: HistoryObjects, view: HistoryView): Damage[] {
  const { skipped, state } = view;
  const messageOf = (name: string): string => `${objects.urlOf(name)} is missing or corrupt`;
  return [
    ...skipped.map((name) => ({ message: messageOf(name), ...(!hasLostManifests(view) && { streams: [] }) })),
    ...state.lost.map((name) => ({ message: messageOf(name) })),
    ...lastingLossesOf(state).map((loss) => ({
      message: `${messageOf(loss.name)}, so ${streamsText(loss, state)} may lack events`,
      streams: loss.streams,
    })),
  ];
}

function streamsText({ streams }: Loss, state: HistoryState): string {
  const named = state.streams.find(({ incarnation }) => streams.includes(incarnation));
  const others = streams.length > 1 ? ` and ${streams.length - 1} more` : '';
  return (named === undefined ? 'a deleted stream' : `the deleted stream ${named.name}`) + others;
}
