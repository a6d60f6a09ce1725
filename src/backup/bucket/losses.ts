/*
 * A running cluster uploads the records of a lost delta again, but it cannot do so for a stream that it has deleted.
 * Such a loss is remembered, and no manifest absorbs the deltas that depend on it. Every reader applies those again, so
 * the records return if the lost delta does.
 */
import { byIncarnation, type HistoryState, type Loss, type StoredErasure, tailOfStream } from './history-state.ts';
import { type ObjectName, stemOf } from './object-names.ts';

/** What applying one delta has shown. */
interface Findings {
  /** The pieces that did not continue their streams. */
  readonly ignored: readonly {
    readonly incarnation: string;
    readonly erasures?: readonly Omit<StoredErasure, 'uploadedMs'>[];
  }[];
  readonly ends: Readonly<Record<string, number>>;
  readonly repaired: readonly string[];
}

export function heldDeltasOf({ losses = [] }: HistoryState): Set<string> {
  return new Set(losses.flatMap(({ held }) => held));
}

/** The losses that remain although the cluster has uploaded all that it has. */
export function lastingLossesOf({ losses = [], lost }: HistoryState): Loss[] {
  return losses.filter(({ name }) => !lost.includes(name));
}

/**
 * Release 0.4.0 copies `losses` into its manifests unchanged, even after it has uploaded the listed streams again. Only
 * `lost` shows that repair.
 */
export function withoutRepairedLosses(state: HistoryState): HistoryState {
  if (state.losses === undefined) return state;
  const listed = new Set(state.listed);
  const losses = state.losses.flatMap((loss) => {
    if (state.lost.includes(loss.name)) return loss;
    const streams = loss.streams.filter((incarnation) => !listed.has(incarnation));
    return streams.length === 0 ? [] : { ...loss, streams };
  });
  return { ...state, losses };
}

export function lossOf({ losses }: HistoryState, source: ObjectName): Loss | undefined {
  return losses?.find(({ name, gap }) =>
    gap ? gap[0] <= source.number && source.number <= gap[1] : name === source.name,
  );
}

/** Notes the deltas that are missing before this one, and whether it is lost or has returned. */
export function withLossesBefore(before: HistoryState, source: ObjectName, isReadable: boolean): HistoryState {
  const { name, number, stamp } = source;
  const known = lossOf(before, source);
  const state = known !== undefined && isReadable ? withReturned(before, known, number) : before;
  const loss = { name, noticedMs: stamp, streams: state.listed, held: [], erasures: [] };
  const added = gapOf(loss, state.sequence + 1, number - 1);
  if (!isReadable && !state.losses?.some((each) => each.name === name)) added.push({ ...loss, held: [name] });
  if (added.length === 0) return state;
  return { ...state, lost: [...state.lost, ...namesOf(added)], losses: [...(state.losses ?? []), ...added] };
}

/** Narrows or widens the losses by what a delta has shown. `state` includes that delta. */
export function withLossesAfter(state: HistoryState, source: ObjectName, findings: Findings): HistoryState {
  const lost = state.lost.filter((name) => !findings.repaired.includes(name));
  if (state.losses === undefined) return { ...state, lost };
  const losses = state.losses.map((loss) => revised(loss, state, source, findings));
  return { ...state, lost, losses: losses.filter(({ name, streams }) => streams.length > 0 || lost.includes(name)) };
}

/** Whether all that the lost delta may have held would have expired by now. */
export function isExpiredLoss({ name, noticedMs, streams }: Loss, state: HistoryState, cutoffMs: number): boolean {
  if (noticedMs >= cutoffMs || state.lost.includes(name)) return false;
  return !state.streams.some(({ incarnation }) => streams.includes(incarnation));
}

/** A restore of the records before a lost delta must apply the erasures after it. */
export function withHeldErasures(state: HistoryState): HistoryState {
  const held = state.losses?.flatMap(({ erasures }) => erasures) ?? [];
  if (held.length === 0) return state;
  const streams = state.streams.map((stream) => {
    const end = tailOfStream(stream).index;
    const later = held.filter(({ incarnation, index = 0 }) => incarnation === stream.incarnation && index > end);
    return { ...stream, erasures: [...stream.erasures, ...later] };
  });
  return { ...state, streams };
}

function revised(loss: Loss, state: HistoryState, source: ObjectName, findings: Findings): Loss {
  const streams = new Set(loss.streams);
  const held = new Set(loss.held);
  const erasures = [...loss.erasures];
  const concerns = (incarnation: string): boolean => state.lost.includes(loss.name) || streams.has(incarnation);
  const hold = (incarnation: string): void => {
    streams.add(incarnation);
    held.add(source.name);
  };
  const stored = byIncarnation(state);
  for (const [incarnation, lastIndex] of Object.entries(findings.ends)) {
    const stream = stored.get(incarnation);
    if (stream !== undefined && tailOfStream(stream).index >= lastIndex) streams.delete(incarnation);
    else if (concerns(incarnation)) hold(incarnation);
  }
  for (const { incarnation, erasures: added = [] } of findings.ignored.filter((each) => concerns(each.incarnation))) {
    hold(incarnation);
    if (!loss.held.includes(source.name))
      erasures.push(...added.map((erasure) => ({ incarnation, uploadedMs: source.stamp, ...erasure })));
  }
  if (findings.repaired.includes(loss.name)) for (const incarnation of state.listed) streams.delete(incarnation);
  return { ...loss, streams: [...streams], held: [...held], erasures };
}

function withReturned(state: HistoryState, loss: Loss, number: number): HistoryState {
  const [first, last] = loss.gap ?? [number, number];
  const rest = [...gapOf(loss, first, number - 1), ...gapOf(loss, number + 1, last)];
  return {
    ...state,
    lost: state.lost.flatMap((name) => (name === loss.name ? namesOf(rest) : name)),
    losses: (state.losses ?? []).flatMap((each) => (each === loss ? rest : each)),
  };
}

function gapOf(loss: Loss, first: number, last: number): Loss[] {
  return first > last ? [] : [{ ...loss, name: `${stemOf('delta', first)}-*`, gap: [first, last] }];
}

function namesOf(losses: readonly Loss[]): string[] {
  return losses.map(({ name }) => name);
}
