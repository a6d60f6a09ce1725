import type { Command } from 'commander';
import type { ChannelInfo } from '../../src/client/index.js';
import { collect } from '../command-word.js';
import type { Settings } from './options.js';
import { warn } from './output.js';

/** Adds the options that filter events. */
export function addFilterOptions(command: Command): Command {
  return command
    .option(
      '-n, --namespace <glob>',
      'include matching namespaces; repeatable (default: all except system namespaces)',
      collect,
    )
    .option('--exclude <glob>', 'exclude matching namespaces; repeatable', collect)
    .option('--type <type>', 'include events of this type; repeatable', collect)
    .option('--where <term>', 'require a condition, such as "data.total >= 100"; repeatable', collect)
    .option('--ignore-case', 'match namespaces case-insensitively');
}

/** Parses the filter options. Exits with a usage error if they are invalid. */
export async function filterOf(
  settings: Settings,
  { isStored = false } = {},
): Promise<{ readonly [Key in keyof FilterTexts]: FilterTexts[Key] | undefined }> {
  // Imported lazily, like the client, because loading it is slow.
  const { checkFilterToStore, compileFilter } = await import('../../src/wire/index.js');
  const [globs, exclude] = [settings.list('namespace'), settings.list('exclude')];
  const [types, where] = [settings.list('type'), settings.list('where')];
  const ignoreCase = settings.isGiven('ignore-case') ? settings.flag('ignore-case') : undefined;
  settings.checked('namespace', () => compileFilter({ globs }));
  settings.checked('exclude', () => compileFilter({ exclude }));
  const check = isStored ? checkFilterToStore : compileFilter;
  settings.checked('where', () => check({ globs, exclude, types, where, ignoreCase }));
  for (const text of [...(globs ?? []), ...(exclude ?? [])]) warnOfList(text);
  for (const type of types ?? [])
    if (/[,*|]/.test(type)) warn(`--type ${type} is one exact type; repeat the flag for several`);
  if (settings.isFlagGiven('ignore-case') && globs === undefined && exclude === undefined)
    warn('--ignore-case applies only to the -n and --exclude given with it; in --where, use ilike');
  return { glob: globs, exclude, type: types, where, ignoreCase };
}

/** Commas and braces are ordinary characters in a glob, so a list would match nothing. */
export function warnOfList(glob: string): void {
  if (/,\s*\/|\{.*,.*\}/.test(glob)) warn(`${glob} is one glob with a literal comma; repeat the flag for several`);
}

export const FILTER_OPTIONS = ['namespace', 'exclude', 'type', 'where', 'ignore-case'] as const;

/** Rejects filter options next to --channel, which has its own filter. */
export function rejectFilterOptions(settings: Settings): void {
  for (const name of FILTER_OPTIONS)
    if (settings.isGiven(name)) settings.reject(name, 'cannot be combined with --channel, which has its own filter');
}

/** The filter fields of channels and consumer groups. */
type FilterTexts = Pick<ChannelInfo, 'glob' | 'exclude' | 'type' | 'where' | 'ignoreCase'>;

/** Formats a filter as command-line options. */
export function termsOf({ glob, exclude, type, where, ignoreCase }: FilterTexts): string[] {
  const given = (option: string, values: readonly string[]): string[] =>
    values.map((value) => `${option} ${quoted(value)}`);
  const terms = [
    ...given('-n', glob),
    ...given('--exclude', exclude),
    ...given('--type', type),
    ...given('--where', where),
    ...(ignoreCase ? ['--ignore-case'] : []),
  ];
  return terms.length === 0 ? ["-n '/**/*'"] : terms;
}

function quoted(text: string): string {
  return `'${text.replaceAll("'", "'\\''")}'`;
}
