import { closest, distance } from 'fastest-levenshtein';

/** The parts of a commander option that are needed to find the command name. */
export interface KnownOption {
  readonly short?: string | undefined;
  readonly long?: string | undefined;
  /** Whether the option takes a value, either attached or as the next argument. */
  readonly required: boolean;
}

/** The first argument that is neither an option nor an option's value, with the arguments before and after it. */
export interface CommandWord {
  readonly before: readonly string[];
  readonly word: string | undefined;
  readonly after: readonly string[];
  /** The unknown option that ended the search, because the next argument might be its value. */
  readonly unknown: string | undefined;
}

/**
 * Finds the command name among options that may precede or follow it. In `-H localhost -p 3000 produce -n /a`, it is
 * `produce`.
 */
export function findCommandWord(args: readonly string[], options: readonly KnownOption[]): CommandWord {
  let at = 0;
  for (; at < args.length; at++) {
    const arg = args[at] ?? '';
    if (arg === '--') return split(args, at + 1, [...args.slice(0, at)]);
    if (!arg.startsWith('-') || arg === '-') return split(args, at, args.slice(0, at));
    const consumed = arg.startsWith('--') ? longOption(arg, options) : shortOptions(arg, options);
    if (consumed === undefined) return { before: args, word: undefined, after: [], unknown: arg };
    at += consumed;
  }
  return { before: args, word: undefined, after: [], unknown: undefined };
}

function split(args: readonly string[], at: number, before: readonly string[]): CommandWord {
  return { before, word: args[at], after: args.slice(at + 1), unknown: undefined };
}

/** Returns how many following arguments the option consumes, or undefined if the option is unknown. */
function longOption(arg: string, options: readonly KnownOption[]): number | undefined {
  const equals = arg.indexOf('=');
  const name = equals < 0 ? arg : arg.slice(0, equals);
  const option = options.find(({ long }) => long === name);
  if (option === undefined) return undefined;
  return option.required && equals < 0 ? 1 : 0;
}

/** Like {@link longOption}, for the forms `-v`, `-p 3000`, `-p3000` and `-vp3000`. */
function shortOptions(arg: string, options: readonly KnownOption[]): number | undefined {
  for (let at = 1; at < arg.length; at++) {
    const option = options.find(({ short }) => short === `-${arg[at] ?? ''}`);
    if (option === undefined) return undefined;
    if (option.required) return at === arg.length - 1 ? 1 : 0;
  }
  return 0;
}

/** Returns the name closest to `word`, if it is within an edit distance of 2. */
export function similarName(word: string, names: readonly string[]): string | undefined {
  const typed = word.slice(0, 20).toLowerCase();
  const nearest = closest(typed, names);
  return distance(typed, nearest) <= 2 ? nearest : undefined;
}

/** Accumulates the values of a repeatable option. */
export function collect(value: string, before: readonly string[] | undefined): readonly string[] {
  return [...(before ?? []), value];
}

/** Returns a hint if the directory argument of `backup` is also a subcommand of `backups`. */
export function backupsHint(word: string | undefined): string | undefined {
  if (word !== 'list' && word !== 'verify') return undefined;
  return `run "flotilla backups ${word} URL" to ${word} a continuous backup`;
}
