import { isDeepStrictEqual } from 'node:util';
import { invalidArgument } from '../../base/index.ts';
import { UNRESTRICTED } from '../../event/index.ts';
import { checkOptions, type Kind } from './arguments.ts';
import { intendedOption } from './option-names.ts';

/**
 * Validates an options object. `field` names it in errors. A `stream` key is accepted if it names the client's own
 * stream.
 */
export type OptionsCheck = (options: unknown, field?: string, stream?: string) => void;

/** The expected type of every key of an interface. `any` means that a more specific check validates the value. */
export type KindsOf<Options> = { readonly [Key in keyof Options]-?: Kind | 'any' };

/**
 * Creates a validator for one options type. It throws INVALID_ARGUMENT for a value of the wrong type, and for an
 * unknown key that has a value. `echoed` are the keys of a result that callers may pass back as options.
 */
export function optionsCheck<Options>(
  kinds: KindsOf<Options>,
  { echoed = [] }: { readonly echoed?: readonly string[] } = {},
): OptionsCheck {
  const names = Object.keys(kinds);
  const accepted = new Set([...names, ...echoed]);
  const typed = Object.fromEntries(
    Object.entries<Kind | 'any'>(kinds).filter((entry): entry is [string, Kind] => entry[1] !== 'any'),
  );
  return (options, field = 'options', stream?: string) => {
    checkOptions(options, typed, field);
    const given = options as Readonly<Record<string, unknown>>;
    for (const key of Object.keys(given)) {
      if (accepted.has(key) || given[key] === undefined || (key === 'stream' && given[key] === stream)) continue;
      if (key === 'type' && accepted.has('types') && repeatsTypes(given)) continue;
      const intended = intendedOption(key, names);
      const advice = intended === undefined ? `valid keys: ${names.join(', ')}` : `did you mean "${intended}"?`;
      throw invalidArgument(`${field}: the key ${JSON.stringify(key)} is not supported here; ${advice}`);
    }
  };
}

/** A returned filter has `type` beside `types`. It can be left aside only if it restricts nothing more. */
function repeatsTypes({ type, types }: Readonly<Record<string, unknown>>): boolean {
  return type === UNRESTRICTED || isDeepStrictEqual(type, types);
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
