import {
  type Action,
  type Caller,
  FlotillaError,
  namesGroups,
  type Permission,
  UNAUTHENTICATED_CALLER,
} from '../../base/index.js';
import {
  type AppendCondition,
  compileGlob,
  compileNamespaces,
  DEFAULT_STREAM,
  isSystemNamespace,
  literalGlob,
  type NamespaceFilter,
} from '../../event/index.js';

/** These are about the cluster where they are about no stream: a permission for a part of it is not enough. */
const OF_THE_CLUSTER: ReadonlySet<Action> = new Set(['admin', 'monitor']);

/** What stands behind the path below which a pattern selects everything. */
const ALL_BELOW = '/**';

/** How a pattern selects names of which a component begins with a dot. */
const LEADING_DOT = /\/\*?\./;

/** For a call that filters its result by group, or names its group later. */
export const ANY_GROUP = Symbol('any consumer group');

/** The consumer group that a call is about. Without one, permissions that name groups do not apply. */
export type GroupTarget = string | typeof ANY_GROUP;

/**
 * Every use case asks this, or {@link namespacesFor}, before it does anything, and throws as that does; also
 * PERMISSION_DENIED unless the caller may do it with all namespaces of the stream. To append to some is enough here,
 * because each event is looked at by `Intake.take`; so is some stream, where it shows only later which one it is.
 */
export function authorize(caller: Caller, action: Action, stream?: string, group?: GroupTarget): void {
  const scope = namespacesFor(caller, action, stream, group);
  if (stream === undefined || scope === undefined || action === 'append') return;
  throw denied(caller, action, stream, `; access is limited to ${scope.globs.join(', ')}`);
}

/** The same caller, for what does not count against its rate limits. */
export function uncounted({ meter: _, ...caller }: Caller): Caller {
  return caller;
}

/** Some namespaces of a stream, where a caller may not do something with all. */
export interface Scope extends NamespaceFilter {
  readonly globs: readonly string[];
}

/**
 * The namespaces with which a caller may do it; undefined: all. Throws PERMISSION_DENIED where there are none, and
 * TOO_MANY_REQUESTS where it has done as much as it may. Of appends the events count: see `countEvents`.
 */
export function namespacesFor(caller: Caller, action: Action, stream?: string, group?: GroupTarget): Scope | undefined {
  const granted = caller.permissions.filter((permission) => covers(permission, action, stream, group));
  if (granted.length === 0) throw denied(caller, action, stream, groupsHint(caller, action, stream));
  if (action !== 'append') caller.meter?.call(action);
  if (granted.some(({ namespaces }) => namespaces.length === 0)) return undefined;
  const [only] = granted;
  if (only === undefined || granted.length > 1) return scopeOf(granted.flatMap(({ namespaces }) => namespaces));
  const scope = SCOPES.get(only) ?? scopeOf(only.namespaces);
  SCOPES.set(only, scope);
  return scope;
}

/** Each batch of a producer asks for its scope. */
const SCOPES = new WeakMap<Permission, Scope>();

export function scopeOf(globs: readonly string[]): Scope {
  return { ...compileNamespaces({ globs }), globs };
}

/** Whether a caller may do it with anything of the stream. */
export function isPermitted({ permissions }: Caller, action: Action, stream?: string, group?: GroupTarget): boolean {
  return permissions.some((permission) => covers(permission, action, stream, group));
}

/** Throws PERMISSION_DENIED where the caller may do nothing at all. */
export function requireAnyPermission({ principal, permissions }: Caller): void {
  if (permissions.length === 0) throw new FlotillaError('PERMISSION_DENIED', `${principal} has no permissions`);
}

/** Of a call that also logs in: throws UNAUTHENTICATED where nobody calls, and as {@link requireAnyPermission} does. */
export function requireCaller(caller: Caller): void {
  if (caller === UNAUTHENTICATED_CALLER)
    throw new FlotillaError('UNAUTHENTICATED', 'user: specify a user, or authenticate with an API key or a token');
  requireAnyPermission(caller);
}

/** Throws PERMISSION_DENIED, which names `field`, where a permission shows not to be part of what the caller may do. */
export function requireCovered({ principal, permissions }: Caller, asked: Permission, field: string): void {
  const { actions, streams, namespaces, groups = [] } = asked;
  const eachOrAll = (names: readonly string[]): readonly (string | undefined)[] =>
    names.length === 0 ? [undefined] : names;
  for (const action of actions)
    for (const stream of eachOrAll(streams)) {
      const granted = permissions
        .filter((each) => each.actions.includes(action))
        .filter((each) => (stream === undefined ? each.streams.length === 0 : isAmong(each.streams, stream)));
      const grantedFor = (group?: string): Permission[] => granted.filter((each) => coversGroup(each, action, group));
      if (!eachOrAll(groups).every((group) => coverNamespaces(grantedFor(group), namespaces)))
        throw new FlotillaError(
          'PERMISSION_DENIED',
          `${field}: ${principal} cannot grant ${action} beyond its own permissions`,
        );
    }
}

function coverNamespaces(granted: readonly Permission[], namespaces: readonly string[]): boolean {
  if (granted.some((each) => each.namespaces.length === 0)) return true;
  const globs = granted.flatMap((each) => each.namespaces);
  return namespaces.length > 0 && namespaces.every((glob) => globs.some((by) => isCovered(glob, by)));
}

function covers(permission: Permission, action: Action, stream: string | undefined, group?: GroupTarget): boolean {
  const { actions, streams, namespaces } = permission;
  if (!actions.includes(action) || !coversGroup(permission, action, group)) return false;
  if (stream === undefined) return !OF_THE_CLUSTER.has(action) || streams.length + namespaces.length === 0;
  return isAmong(streams, stream);
}

function coversGroup(permission: Permission, action: Action, group: GroupTarget | undefined): boolean {
  if (action === 'append' || !namesGroups(permission) || group === ANY_GROUP) return true;
  const name = group?.toLowerCase();
  return permission.groups?.some((each) => each.toLowerCase() === name) === true;
}

function groupsHint({ permissions }: Caller, action: Action, stream: string | undefined): string {
  const names = permissions.flatMap((each) => (covers(each, action, stream, ANY_GROUP) ? (each.groups ?? []) : []));
  return names.length === 0 ? '' : ` outside its consumer groups (${names.join(', ')})`;
}

function isAmong(streams: readonly string[], stream: string): boolean {
  const name = (stream || DEFAULT_STREAM).toLowerCase();
  return streams.length === 0 || streams.some((each) => each.toLowerCase() === name);
}

function denied({ principal }: Caller, action: Action, stream: string | undefined, hint = ''): FlotillaError {
  const where = stream === undefined ? '' : ` in stream ${JSON.stringify(stream || DEFAULT_STREAM)}`;
  return new FlotillaError('PERMISSION_DENIED', `${principal} lacks the ${action} permission${where}${hint}`);
}

/** What a caller appends, and on what that depends, is within its scope. Throws PERMISSION_DENIED. */
export function requireWithin(
  scope: Scope,
  namespaces: readonly string[],
  conditions: readonly AppendCondition[],
): void {
  const foreign = namespaces.find((namespace) => !scope.matches(namespace));
  if (foreign !== undefined)
    throw new FlotillaError(
      'PERMISSION_DENIED',
      `events: the caller may not append to ${JSON.stringify(foreign)}, only to ${scope.globs.join(', ')}`,
    );
  // A refusal names an event: of others the caller must not learn so.
  const at = conditions.findIndex(({ terms }) => !terms.globs.every((glob) => isCoveredBy(scope, glob)));
  if (at !== -1)
    throw new FlotillaError(
      'PERMISSION_DENIED',
      `conditions[${at}].globs: the caller may only use namespaces under ${scope.globs.join(', ')}`,
    );
}

/** Whether a pattern selects nothing beyond a scope; see {@link isCovered}. */
export function isCoveredBy(scope: Scope, glob: string): boolean {
  const { names } = compileGlob(glob);
  if (names !== undefined) return names.every((name) => scope.matches(name));
  return scope.globs.some((granted) => isCovered(glob, granted));
}

/** Whether a pattern selects nothing that another one does not, as far as that shows: some that are covered are not. */
function isCovered(glob: string, by: string): boolean {
  if (glob === by) return true;
  const path = by.slice(0, -ALL_BELOW.length + 1);
  if (!by.endsWith(ALL_BELOW) || path !== literalGlob(path) || !glob.startsWith(path)) return false;
  // Below a path everything is selected but names with a leading dot, and the system's where the path is none of them.
  const hasMore = compileGlob(glob).everything || LEADING_DOT.test(glob.slice(path.length - 1));
  return !hasMore && isSystemNamespace(glob) === isSystemNamespace(path);
}
