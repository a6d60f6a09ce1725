import { isMembers, labelOf, resolve, variantsOf } from './api-breaks.js';
import { type ApiReport, CLASS, type Members, type Shape } from './api-report.js';

/** The last release that added to the internals. */
export const FROZEN_RELEASE = '1e824f7';

/** The exports that expose a node's implementation. They remain only because releases had them. */
const INTERNALS = [
  ...['Service', 'RunningNode', 'Caller', 'NewBatch', 'ReadPart', 'ReadRequest', 'Receipt', 'Logging'].map(
    (name) => `flotilla type ${name}`,
  ),
  'flotilla value unrestricted',
  'flotilla value loadContexts',
];

/**
 * Lists the members, arguments and object variants that the node's internals have gained since `released`. It compares
 * by position, so types may be renamed. A type that another export also reaches is public by decision and may grow. So
 * may a set of literals, because a literal cannot be marked internal.
 */
export function internalsGrowth(released: ApiReport, current: ApiReport): string[] {
  const decided = decidedTypes(current);
  const results = new Map<string, string[]>();

  const inShapes = (path: string, before: Shape, after: Shape): string[] => {
    if (typeof after === 'string' && decided.has(after)) return [];
    return variantsOf(after, current.types).flatMap((now) => {
      const members = resolve(now, current.types);
      if (!isMembers(members) || (typeof now === 'string' && decided.has(now))) return [];
      const candidates = variantsOf(before, released.types)
        .map((old) => resolve(old, released.types))
        .filter(isMembers)
        .map((old) => (typeof now === 'string' ? inNamed(now, old, members) : inMembers(path, old, members)));
      return candidates.sort((a, b) => a.length - b.length)[0] ?? [`${path}: ${labelOf(now)}`];
    });
  };

  const inNamed = (reference: string, before: Members, after: Members): string[] => {
    const key = JSON.stringify([reference, before]);
    if (!results.has(key)) {
      // A recursive reference adds nothing to the type's other members.
      results.set(key, []);
      results.set(key, inMembers(reference.slice(1), before, after));
    }
    return results.get(key) ?? [];
  };

  const inMembers = (path: string, before: Members, after: Members): string[] =>
    Object.entries(after).flatMap(([key, shape]) => {
      if (key === CLASS) return [];
      const name = key.replace(/\?$/, '');
      const old = [name, `${name}?`].find((each) => Object.hasOwn(before, each));
      return old === undefined ? [`${path}.${name}`] : inShapes(`${path}.${name}`, before[old] ?? [], shape);
    });

  const added = INTERNALS.flatMap((name) => inShapes(name, released.exports[name] ?? [], current.exports[name] ?? []));
  return [...new Set(added)].sort();
}

/** Returns the named types that programs reach without passing through the internals. */
function decidedTypes({ exports, types }: ApiReport): Set<string> {
  const internals = INTERNALS.map((name) => exports[name]);
  const found = new Set<string>();
  const visit = (shape: Shape): void => {
    if (internals.includes(shape)) return;
    if (typeof shape !== 'string') Object.values(shape).forEach(visit);
    else if (shape.startsWith('$') && !found.has(shape)) {
      found.add(shape);
      visit(resolve(shape, types));
    }
  };
  visit(exports);
  return found;
}
