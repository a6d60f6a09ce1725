import { FlotillaError } from '../../base/index.ts';
import type { FilterTerms } from '../../codecs/index.ts';
import { checkProjectionName } from '../../event/index.ts';
import type { Projection, StoredFilter } from '../../state-machines/stream/index.ts';
import type { Stream } from '../../stream/index.ts';
import { narrowedToScope, selectsWithin } from '../auth/query-scope.ts';
import { storedFilter } from '../auth/stored-filter.ts';
import type { Scope } from '../context/authorize.ts';

/** A restricted caller sees only the projections whose filters lie within its namespaces. */
export function isVisible({ filter }: Pick<Projection, 'filter'>, scope: Scope | undefined): boolean {
  return scope === undefined || selectsWithin(filter, scope);
}

/** Returns a projection. Throws the same NOT_FOUND whether it is missing or hidden by any of the scopes. */
export function findProjection(stream: Stream, name: string, ...scopes: (Scope | undefined)[]): Projection {
  checkProjectionName(name, 'name');
  const projection = stream.projections.get(name);
  if (projection !== undefined && scopes.every((scope) => isVisible(projection, scope))) return projection;
  throw new FlotillaError('NOT_FOUND', `projection "${name}" not found`);
}

/** Validates a filter. If it selects all namespaces, it is narrowed to those of the caller. */
export function permittedFilter(terms: FilterTerms, scope: Scope | undefined): StoredFilter {
  const requested = storedFilter(terms);
  const filter = scope === undefined ? requested : storedFilter(narrowedToScope(requested, scope));
  requireWhole(filter, scope);
  return filter;
}

/** Requires access to every event that the filter matches. Otherwise the checkpoint would move past unseen events. */
export function requireWhole(filter: StoredFilter, scope: Scope | undefined): void {
  if (isVisible({ filter }, scope)) return;
  throw new FlotillaError(
    'PERMISSION_DENIED',
    `filter: the caller may use projections only for ${scope?.globs.join(', ')}, and without ignore_case`,
  );
}
