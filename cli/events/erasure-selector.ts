import { checkRestriction, compileNamespaces, parseEventId } from '../../src/event/index.js';
import { selectedTagsOf } from '../io/filter-options.js';
import { requireLiteral } from '../io/literal-values.js';
import type { Settings } from '../io/options.js';
import { warn, withProgress } from '../io/output.js';

/** Has a key for each flag that was given. */
export type Selector = Partial<Record<'glob' | 'subtree' | 'tags' | 'types' | 'ids', readonly string[]>>;

export async function selectorOf(settings: Settings): Promise<Selector> {
  const { compileFilter } = await import('../../src/codecs/index.js');
  const [glob, subtree, types, ids] = ['namespace', 'subtree', 'type', 'id'].map((name) => {
    const values = settings.list(name);
    if (values !== undefined) settings.checked(name, () => checkRestriction(values, name));
    return values;
  });
  const tags = selectedTagsOf(settings, 'tag');
  const given = Object.entries({ glob, subtree, tags, types, ids }).filter(([, values]) => values !== undefined);
  if (given.length === 0) settings.fail('specify the events to erase with --subtree, -n, --tag, --type or --id');
  settings.checked('namespace', () => compileFilter({ globs: glob }));
  settings.checked('subtree', () => compileFilter({ subtrees: subtree }));
  for (const id of ids ?? []) settings.checked('id', () => parseEventId(id, 'id'));
  for (const name of ['namespace', 'subtree']) requireLiteral(settings, name, 'globs');
  requireLiteral(settings, 'type', 'types');
  for (const root of subtree ?? [])
    if (root.includes('*')) warn(`--subtree ${root} is not a glob; use -n for patterns`);
  return Object.fromEntries(given);
}

/** Warns if a glob such as `/customers/7/**` leaves out events in `/customers/7` of a backup, which no node checks. */
export async function warnOfParents(
  { glob: globs = [], subtree: subtrees, ...terms }: Selector,
  count: (selector: Selector) => Promise<{ readonly events: number }>,
): Promise<void> {
  const { parentOfGlob } = await import('../../src/codecs/index.js');
  const selected = compileNamespaces({ globs, subtrees });
  const parents = globs
    .flatMap((glob) => parentOfGlob(glob) ?? [])
    .filter((parent) => !globs.includes(parent) && !selected.matches(parent));
  if (parents.length === 0) return;
  const { events } = await withProgress('counting', () => count({ glob: parents, ...terms }));
  if (events === 0) return;
  const kept = `${events} ${events === 1 ? 'event' : 'events'} in ${parents.join(', ')} will not be erased`;
  warn(`${kept}, because the glob matches only the namespaces below; use --subtree to include the parent`);
}
