import type { Command } from 'commander';
import type { ChannelInfo, FilterOptions, QueryItem as ItemOptions } from '../../src/client/index.ts';
import { checkPatterns, checkTags, type QueryItem } from '../../src/event/index.ts';
import { collect } from '../command-word.ts';
import { addLiteralOption, requireLiteral } from './literal-values.ts';
import type { Settings } from './options.ts';

/** Adds the options that filter events. */
export function addFilterOptions(command: Command): Command {
  command
    .option(
      '-n, --namespace <glob>',
      'include matching namespaces; repeatable (default: all except system namespaces)',
      collect,
    )
    .option('--exclude <glob>', 'exclude matching namespaces; repeatable', collect)
    .option('--type <type>', 'include events of this type; repeatable', collect)
    .option('--tag <tag>', 'require this tag; repeatable', collect)
    .option('--any-of <json>', 'require a match of one item, such as \'[{"tags":["a"]},{"glob":"/b/*"}]\'')
    .option('--where <term>', 'require a condition, such as "data.total >= 100"; repeatable', collect)
    .option('--ignore-case', 'match namespaces case-insensitively')
    .option('--skip-dotted', 'let a stored filter skip namespace components that start with a dot');
  return addLiteralOption(command);
}

/** The filter options that were given. */
export interface FilterFlags extends Pick<FilterOptions, 'types' | 'tags' | 'anyOf' | 'ignoreCase' | 'skipDotted'> {
  readonly glob?: readonly string[];
  readonly exclude?: readonly string[];
  readonly where?: readonly string[];
}

/** Parses the filter options. Exits with a usage error if they are invalid. */
export async function filterOf(settings: Settings): Promise<FilterFlags> {
  // Imported lazily, like the client, because loading it is slow.
  const { compileFilter, queryItemsFromJson } = await import('../../src/codecs/index.ts');
  const globs = settings.list('namespace');
  const exclude = settings.list('exclude');
  const types = settings.list('type');
  const where = settings.list('where');
  const ignoreCase = settings.flag('ignore-case') || undefined;
  settings.checked('namespace', () => compileFilter({ globs }));
  settings.checked('exclude', () => compileFilter({ exclude }));
  const tags = selectedTagsOf(settings, 'tag');
  const items = settings.parsed('any-of', (text) => queryItemsFromJson(text, 'anyOf'));
  settings.checked('any-of', () => compileFilter({ anyOf: items, tags }));
  for (const [flag, term] of Object.entries({ namespace: globs, exclude, 'any-of': items }))
    settings.checked(flag, () => checkPatterns(term, 'glob'));
  settings.checked('where', () => compileFilter({ globs, exclude, types, where, ignoreCase }));
  for (const name of ['namespace', 'exclude']) requireLiteral(settings, name, 'globs');
  requireLiteral(settings, 'type', 'types');
  if (ignoreCase && (globs ?? exclude ?? items) === undefined)
    settings.reject('ignore-case', 'applies only to the -n and --exclude given with it; in --where, use ilike');
  const skipDotted = settings.flag('skip-dotted') || undefined;
  return givenTerms({
    glob: globs,
    exclude,
    types,
    where,
    ignoreCase,
    skipDotted,
    tags,
    anyOf: items?.map(itemOptionsOf),
  });
}

/** Omits the keys of the flags that were not given, because the client refuses a selection without a value. */
export function givenTerms<Terms extends object>(terms: Terms): { [Key in keyof Terms]?: NonNullable<Terms[Key]> } {
  return Object.fromEntries(Object.entries(terms).filter(([, value]) => value !== undefined)) as object;
}

/** Reads a repeatable option whose values are tags. */
export function tagsOf(settings: Settings, name: string): readonly string[] | undefined {
  const tags = settings.list(name);
  settings.checked(name, () => checkTags(tags ?? [], 'tags'));
  requireLiteral(settings, name, 'tags');
  return tags;
}

/** Like `tagsOf`, for an option that selects events. */
export function selectedTagsOf(settings: Settings, name: string): readonly string[] | undefined {
  requireLiteral(settings, name, 'tagPatterns');
  return tagsOf(settings, name);
}

/** Converts a parsed item to the form that the client takes. */
export function itemOptionsOf({ globs, subtrees, ...item }: QueryItem): ItemOptions {
  return givenTerms({ glob: globs, subtree: subtrees, ...item });
}

export const FILTER_OPTIONS = [
  'namespace',
  'exclude',
  'type',
  'tag',
  'any-of',
  'where',
  'ignore-case',
  'skip-dotted',
] as const;

/** Rejects filter options next to --channel, which has its own filter. */
export function rejectFilterOptions(settings: Settings): void {
  for (const name of FILTER_OPTIONS)
    if (settings.isGiven(name)) settings.reject(name, 'cannot be combined with --channel, which has its own filter');
}

/** The filter fields of channels and consumer groups. */
type FilterTexts = Omit<ChannelInfo, 'name'>;

/** Formats a filter as command-line options. */
export function termsOf(filter: FilterTexts): string[] {
  const { glob, subtree = [], templates = [], exclude, type, tags = [], anyOf, where, ignoreCase } = filter;
  const given = (option: string, values: readonly string[]): string[] =>
    values.map((value) => `${option} ${quoted(value)}`);
  const terms = [
    ...given('-n', glob),
    // Subtrees and templates have no flags. They can be set only through the APIs.
    ...given('subtree', subtree),
    ...given('template', templates),
    ...given('--exclude', exclude),
    ...given('--type', type),
    ...given('--tag', tags),
    ...given('--any-of', anyOf === undefined ? [] : [JSON.stringify(anyOf)]),
    ...given('--where', where),
    ...(ignoreCase ? ['--ignore-case'] : []),
    ...(filter.skipDotted ? ['--skip-dotted'] : []),
  ];
  return terms.length === 0 ? ["-n '/**/*'"] : terms;
}

function quoted(text: string): string {
  return `'${text.replaceAll("'", "'\\''")}'`;
}
