import { checkPatterns, checkRestriction, parseEventId } from '../../src/event/index.ts';
import { selectedTagsOf } from '../io/filter-options.ts';
import { requireLiteral } from '../io/literal-values.ts';
import type { Settings } from '../io/options.ts';

/** Has a key for each flag that was given. */
export type Selector = Partial<Record<'glob' | 'subtree' | 'tags' | 'types' | 'ids' | 'exclude', readonly string[]>>;

export async function selectorOf(settings: Settings): Promise<Selector> {
  const { compileFilter } = await import('../../src/codecs/index.ts');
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
  for (const name of ['namespace', 'subtree', 'exclude']) requireLiteral(settings, name, 'globs');
  requireLiteral(settings, 'type', 'types');
  settings.checked('namespace', () => checkPatterns(glob, 'glob'));
  settings.checked('subtree', () => checkPatterns(subtree, 'subtree'));
  const exclude = settings.list('exclude');
  settings.checked('exclude', () => compileFilter({ exclude }));
  return { ...Object.fromEntries(given), ...(exclude && { exclude }) };
}
