import { invalidArgument, LIMITS } from '../../base/index.js';
import { type EventId, isEmptyItem, parseEventId } from '../../event/index.js';
import { compileFilter, type Filter, type FilterTerms } from './filter.js';

/** Selects the events to erase. If both are given, an event must match both. */
export interface ErasureTerms {
  readonly ids?: readonly string[] | undefined;
  readonly filter?: FilterTerms | undefined;
}

export interface ErasureSelector {
  readonly ids: readonly EventId[] | undefined;
  readonly filter: Filter;
}

/**
 * Matches every event. Unlike an empty filter, it includes system namespaces, so that a parked or dead-letter copy can
 * be erased by its id.
 */
const EVERYTHING: Filter = { namespaces: { prefixes: [''], matches: () => true } };

/** Throws INVALID_ARGUMENT if a term is invalid, or if nothing narrows the selection. */
export function compileErasureSelector({ ids = [], filter = { globs: [] } }: ErasureTerms): ErasureSelector {
  if (ids.length > LIMITS.erasureIds)
    throw invalidArgument(`ids: ${ids.length} ids exceed the limit of ${LIMITS.erasureIds} per erasure`);
  const selects = !isEmptyItem(filter) || Boolean(filter.anyOf?.length);
  if (!selects && ids.length === 0)
    throw invalidArgument(
      'selector: specify ids, glob, tags, types or anyOf; an empty selector would erase everything',
    );
  const narrows = selects || Boolean(filter.exclude?.length) || Boolean(filter.where?.length);
  return {
    ids: ids.length === 0 ? undefined : ids.map((id, at) => parseEventId(id, `ids[${at}]`)),
    filter: narrows ? compileFilter(filter) : EVERYTHING,
  };
}
