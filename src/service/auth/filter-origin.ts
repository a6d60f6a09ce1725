/*
 * A consumer group or projection that is opened without a filter uses the stored one. If a caller with namespace
 * restrictions chose that filter, a caller with wider access would miss events without noticing, so the restrictions
 * are stored with the filter as `limitedTo`.
 */
import { FlotillaError } from '../../base/index.ts';
import type { FilterOrigin, StoredFilter } from '../../state-machines/stream/index.ts';
import { isCoveredBy, type Scope, scopeOf } from '../context/authorize.ts';

/** Returns the `limitedTo` restrictions to store with a filter chosen by a caller with this scope. */
export function originOf(scope: Scope | undefined): FilterOrigin {
  return scope === undefined ? {} : { limitedTo: scope.globs };
}

/** Throws ALREADY_EXISTS if the caller's scope is wider than that of the caller who chose the filter. */
export function requireAdoptable(
  what: string,
  { filter, limitedTo }: FilterOrigin & { readonly filter: StoredFilter },
  scope: Scope | undefined,
  remedy: string,
): void {
  if (limitedTo === undefined || isWithin(scope, scopeOf(limitedTo))) return;
  throw new FlotillaError(
    'ALREADY_EXISTS',
    `${what} already exists with a filter for ${filter.globs.join(', ') || 'some namespaces'}, ` +
      'which a caller with access to fewer namespaces chose; ' +
      `specify that filter to accept it, ${remedy}, or choose another name`,
  );
}

/** The narrower of two scopes, or `second` if neither contains the other. */
export function narrower(first: Scope | undefined, second: Scope | undefined): Scope | undefined {
  return second === undefined || isWithin(first, second) ? first : second;
}

export function isWithin(scope: Scope | undefined, outer: Scope): boolean {
  return scope?.globs.every((glob) => isCoveredBy(outer, glob)) === true;
}
