import { canonicalTags, compileQuery, matchesQuery } from '../../../event/index.js';
import { warnOnce } from '../../options/warnings.js';
import type { ProjectionInfo } from '../../projections/projection-info.js';
import type { Event } from '../../read/event.js';
import { filterOfInfo } from '../../read/filter-options.js';

/** Returns a function that warns if added tags make a projection select an event that it has already passed. */
export function outdatedProjectionCheck(
  projections: readonly ProjectionInfo[],
  stream: string,
): (event: Event, added: readonly string[]) => void {
  const byTags = projections.filter(({ tags, anyOf }) => tags !== undefined || anyOf !== undefined);
  const unwarned = new Map(byTags.map((projection) => [projection, compileQuery(filterOfInfo(projection))]));
  return (event, added) => {
    for (const [projection, query] of unwarned) {
      const { name, checkpoint = '', instance } = projection;
      const { id, namespace, type, tags } = event;
      // Rely on the checkpoint only if no instance is active, because an instance may be ahead of it.
      if ((instance === undefined && id > checkpoint) || matchesQuery(query, { namespace, type, tags })) continue;
      if (!matchesQuery(query, { namespace, type, tags: canonicalTags([...tags, ...added]) })) continue;
      unwarned.delete(projection);
      warnOnce(
        'FLOTILLA_MISSING_TAGS',
        `the projection "${name}" of the stream "${stream}" selects by a tag that migrate() adds to events that it ` +
          `may have passed, such as ${id}; rebuild it after the migration to include them`,
      );
    }
  };
}
