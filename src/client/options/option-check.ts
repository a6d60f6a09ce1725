import { type FlotillaError, invalidArgument } from '../../base/index.js';
import { checkOptions, type Kind } from './arguments.js';
import { intendedOption, isRestriction, stemOf } from './option-names.js';
import { warnOnce } from './warnings.js';

/**
 * Validates an options object. `field` names it in errors. A `stream` key is accepted if it names the client's own
 * stream.
 */
export type OptionsCheck = (options: unknown, field?: string, stream?: string) => void;

/** The expected type of every key of an interface. `any` means that a more specific check validates the value. */
export type KindsOf<Options> = { readonly [Key in keyof Options]-?: Kind | 'any' };

interface ExtraKeys {
  /** Keys of a result that callers may pass back as options. They are accepted without a warning. */
  readonly echoed?: readonly string[];
  /** Options of a related call, for callers that pass one object to both calls. These keys only cause a warning. */
  readonly shared?: readonly string[];
  /** Keys that are always refused, with what to do instead. */
  readonly unsupported?: ReadonlyMap<string, string>;
  /** Additional unknown keys that must be rejected instead of ignored. */
  readonly refused?: RegExp;
  /**
   * True if the object is often a program's whole configuration, in which keys such as `limit` are not meant for this
   * call.
   */
  readonly isConfiguration?: boolean;
}

interface UnknownKey {
  readonly intended: string | undefined;
  readonly isRestricting: boolean;
  isReported: boolean;
}

const CACHED_KEYS = 256;

/** Options that are off by default, so disabling one under another name, as in `tls: false`, is harmless. */
const OFF_BY_DEFAULT: ReadonlySet<string | undefined> = new Set(['ca', 'tail', 'backwards', 'dryRun']);

/**
 * Creates a validator for one options type. It throws INVALID_ARGUMENT for a value of the wrong type, for an unknown
 * key that looks like a misnamed option that was not given, and for a restriction that the call does not support. Other
 * unknown keys cause one warning.
 */
export function optionsCheck<Options>(kinds: KindsOf<Options>, extra: ExtraKeys = {}): OptionsCheck {
  const names = Object.keys(kinds);
  const accepted = new Set([...names, ...(extra.echoed ?? [])]);
  const typed = Object.fromEntries(
    Object.entries<Kind | 'any'>(kinds).filter((entry): entry is [string, Kind] => entry[1] !== 'any'),
  );
  const cache = new Map<string, UnknownKey>();

  function lookUp(key: string): UnknownKey {
    if (cache.size === CACHED_KEYS) cache.clear();
    const isRestricting = extra.isConfiguration !== true && (isRestriction(key) || extra.refused?.test(key) === true);
    const unknown = { intended: intendedOption(key, names), isRestricting, isReported: false };
    cache.set(key, unknown);
    return unknown;
  }

  function report(options: Readonly<Record<string, unknown>>, key: string, field: string): void {
    const remedy = extra.unsupported?.get(key);
    if (remedy !== undefined) throw notSupported(field, key, remedy);
    const unknown = cache.get(key) ?? lookUp(key);
    const { intended, isRestricting } = unknown;
    const meant = intended === undefined ? undefined : options[intended];
    const isRedundant = (): boolean => meant === options[key] || stemOf(key) === stemOf(intended ?? '');
    const isHarmless = extra.shared?.includes(key) === true || (options[key] === false && OFF_BY_DEFAULT.has(intended));
    const isLost = meant === undefined ? isRestricting || intended !== undefined : isRestricting && !isRedundant();
    const isRefused = isLost && !isHarmless;
    if (!isRefused && unknown.isReported) return;
    const advice = intended === undefined ? `valid keys: ${names.join(', ')}` : `did you mean "${intended}"?`;
    if (isRefused) throw notSupported(field, key, advice);
    unknown.isReported = true;
    warnOnce('FLOTILLA_IGNORED_OPTION', `${field}: the key ${JSON.stringify(key)} is ignored; ${advice}`);
  }

  return (options, field = 'options', stream?: string) => {
    checkOptions(options, typed, field);
    const given = options as Readonly<Record<string, unknown>>;
    for (const key in given) {
      if (accepted.has(key) || given[key] === undefined || (key === 'stream' && given[key] === stream)) continue;
      if (key === 'type' && accepted.has('types') && isReturnedFilter(given)) continue;
      if (Object.hasOwn(given, key)) report(given, key, field);
    }
  };
}

/** The API returns a filter's types as `type`, and accepts such a filter if it is passed back with all of its keys. */
function isReturnedFilter({ glob, exclude, where, ignoreCase }: Readonly<Record<string, unknown>>): boolean {
  return [glob, exclude, where, ignoreCase].every((term) => term !== undefined);
}

function notSupported(field: string, key: string, advice: string): FlotillaError {
  return invalidArgument(`${field}: the key ${JSON.stringify(key)} is not supported here; ${advice}`);
}

/**
 * Removes those of `keys` whose values equal the ones in `applied` and so have already taken effect. This lets a caller
 * pass one options object to two calls.
 */
export function withoutApplied(options: unknown, applied: object, keys: readonly string[]): unknown {
  const isApplied = ([key, value]: [string, unknown]): boolean =>
    keys.includes(key) && Reflect.get(applied, key) === value;
  const entries = Object.entries(options ?? {});
  return entries.some(isApplied) ? Object.fromEntries(entries.filter((entry) => !isApplied(entry))) : options;
}
