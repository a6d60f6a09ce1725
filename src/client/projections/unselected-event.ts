import type { ClientContext } from '../connection/client-context.ts';
import type { FilterInfo } from '../read/filter-options.ts';
import type { ReadOptions } from '../read/read-options.ts';
import { findEvent, type Status } from './projection-info.ts';

/**
 * Finds the last event in a range that `wanted` matches, if the projection's stored filter has not yet grown to match
 * it. Reads nothing if the stored filter has all namespaces of `wanted`.
 */
export async function findUnselected(
  context: ClientContext,
  status: Status,
  wanted: FilterInfo,
  range: Pick<ReadOptions, 'endAt' | 'signal'>,
): Promise<string | undefined> {
  const { glob, templates = [], subtree = [] } = status.filter;
  const stored = new Set([...glob, ...templates]);
  const added = {
    glob: wanted.glob.filter((each) => !stored.has(each)),
    templates: wanted.templates?.filter((each) => !stored.has(each)) ?? [],
    subtree: wanted.subtree?.filter((each) => !subtree.includes(each)) ?? [],
  };
  const lists = Object.entries(added).filter(([, list]) => list.length > 0);
  if (lists.length === 0) return undefined;
  const { templates: _, subtree: __, ...terms } = wanted;
  const filter = { ...terms, glob: [], ...Object.fromEntries(lists) };
  const { event } = await findEvent(context, { ...status, filter }, '', { backwards: true, ...range });
  if (event === undefined) return undefined;
  // Different patterns can match the same namespace.
  const same = await findEvent(context, status, '', { ...range, startAt: event.id, endAt: event.id });
  return same.event === undefined ? event.id : undefined;
}
