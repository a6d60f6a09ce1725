/**
 * The accepted differences between the last release and the current code. An entry names the programs and observations
 * that it covers, and demands the new result or the refusal that justifies it.
 */
import type { Difference } from './differences.ts';
import { HISTORY_EVENTS } from './draws.ts';
import type { Program } from './programs.ts';

interface Known<Of> {
  readonly reason: string;
  readonly keys: readonly string[];
  applies(difference: Difference<Of>): boolean;
}

const isRefused = ({ after: { error, stored } }: Difference<unknown>): boolean =>
  error === 'INVALID_ARGUMENT' && Array.isArray(stored) && stored.length === HISTORY_EVENTS;

function hasBlankTerm(selector: Readonly<Record<string, unknown>>): boolean {
  const isBlank = (key: string): boolean => [selector[key] ?? []].flat().length === 0;
  const namespaceKeys = isBlank('glob') && isBlank('subtree') ? ['glob', 'subtree'] : [];
  return [...namespaceKeys, 'types', 'tags', 'anyOf'].some((key) => key in selector && isBlank(key));
}

const KNOWN: { readonly [Of in Program as Of['family']]?: readonly Known<Of>[] } = {
  rule: [
    {
      reason: 'A parameter that a scope without `params` gets may or may not be meant to narrow it',
      keys: ['error'],
      applies: ({ program: { scope }, messages }) =>
        typeof scope !== 'string' && scope.params === undefined && /may or may not narrow/.test(messages),
    },
  ],
  write: [
    {
      reason: 'Every copy of a draft of version 1 keeps its version',
      keys: ['version', 'amount'],
      applies: ({ program: { dataVersion, copy }, after }) =>
        dataVersion === 1 && copy !== 'fields' && after['version'] === 1,
    },
    {
      reason: 'A copy of a draft loses exactly its derived tags, and only if its data has changed',
      keys: ['tags'],
      applies: ({ program: { origin, edits, tags }, after }) =>
        origin.endsWith('draft') &&
        /^((audit|customer:\w+|id:\d),?)*$/.test(String(after['tags'])) &&
        String(after['tags']).includes('customer:ann') !== edits.includes('customer') &&
        (tags !== 'recipient' ||
          edits.some((edit) => /(replace|clear) tags/.test(edit)) ||
          /bob/.test(`${after['tags']}`)),
    },
    {
      reason: 'A literal with the default type, selected fields or a cloned event may have a stale version or tag',
      keys: ['error'],
      applies: ({ program: { origin, copy }, messages }) =>
        (copy === 'fields' || origin === 'literal with type' || origin.endsWith('event')) &&
        /may be new data of version|may remain from a changed copy/.test(messages),
    },
  ],
  selector: [
    {
      reason: 'An erasure is refused if its glob would skip events in the parent or below a dotted component',
      keys: ['error'],
      applies: (difference) => /the glob would skip events/.test(difference.messages) && isRefused(difference),
    },
    {
      reason: 'The namespace of an aggregate must not end with a slash, as it does if an id is empty',
      keys: ['error'],
      applies: (difference) => /an id may be missing/.test(difference.messages) && isRefused(difference),
    },
    {
      reason: 'A selecting key that is empty or undefined is refused, because it selected everything',
      keys: ['error'],
      applies: (difference) => hasBlankTerm(difference.program.selector) && isRefused(difference),
    },
    {
      reason: 'The filter key `type` was removed. It is refused, because ignoring it would select more',
      keys: ['error'],
      applies: (difference) => 'type' in difference.program.selector && isRefused(difference),
    },
  ],
};

/** Returns undefined if the difference is not accepted. */
export function reasonFor(difference: Difference): string | undefined {
  const entries: readonly Known<Omit<Program, 'seed'>>[] = KNOWN[difference.program.family] ?? [];
  return entries.find((each) => each.keys.includes(difference.key) && each.applies(difference))?.reason;
}
