/**
 * The accepted differences between a release and the current code. An entry names the programs and observations that
 * it covers, and demands the new result and the warning or refusal that justifies it.
 */
import { isDeepStrictEqual } from 'node:util';
import { variableOf } from './command-programs.js';
import type { Difference } from './differences.js';
import { HISTORY_EVENTS } from './draws.js';
import type { Program } from './programs.js';
import type { WriteProgram } from './write-programs.js';

export const RELEASES = { '0.3.0': '1e824f7', '0.4.0': 'd3fca2f', '0.5.0': '68dee4a', '0.6.0': '5289e1b' } as const;
export type Release = keyof typeof RELEASES;

/** The variables that the manual tells a release's users to set before they upgrade. */
export const UPGRADE_VARIABLES: Partial<Record<Release, object>> = { '0.4.0': { FLOTILLA_EMPTY_SELECTIONS: 'refuse' } };

interface Known<Of> {
  readonly reason: string;
  readonly from: readonly Release[];
  readonly keys: readonly string[];
  applies(difference: Difference<Of>): boolean;
}

const listOf = (value: unknown): string[] => (Array.isArray(value) ? value : []);
const isEmptyList = (value: unknown): boolean => Array.isArray(value) && value.length === 0;

export function tagChanges({ before, after }: Difference<unknown>): Record<'added' | 'dropped', string[]> {
  const [earlier, later] = [listOf(before['tags']), listOf(after['tags'])];
  return {
    added: later.filter((tag) => !earlier.includes(tag)),
    dropped: earlier.filter((tag) => !later.includes(tag)),
  };
}

function changesOnly(difference: Difference<unknown>, allowed: Partial<ReturnType<typeof tagChanges>>): boolean {
  const { added, dropped } = tagChanges(difference);
  return added.every((tag) => allowed.added?.includes(tag)) && dropped.every((tag) => allowed.dropped?.includes(tag));
}

const PASSED_TAGS = ['customer:bob', 'customer:dan', 'customer:eve', 'customer:fay', 'customer:shop', 'id:8', 'id:9'];

/** The tags that were derived from values that the program has since replaced. */
function staleTags({ edits }: WriteProgram): string[] {
  return [...(edits.includes('customer') ? ['customer:ann'] : []), ...(edits.includes('id') ? ['id:1'] : [])];
}

function hidesPassedTags({ origin, copy, edits, tags, version }: WriteProgram): boolean {
  if (origin === 'literal with type') return tags === 'of the same kind' && version === 1;
  return origin !== 'literal' && (copy === 'json' || copy === 'clone') && edits.length > 0;
}

const resemblesLiteral = ({ copy, edits, dataVersion }: WriteProgram): boolean =>
  copy === 'fields' || (dataVersion === 1 && (copy === 'clone' || edits.some((edit) => /type|tags/.test(edit))));

/** Whether the event has the version of its data, so that readers upcast it exactly as often as it needs. */
function hasTrueVersion({ program, after }: Difference<WriteProgram>): boolean {
  const { amount } = JSON.parse(listOf(after['event'])[3] ?? '{}');
  const factor = 100 ** (program.version - program.dataVersion);
  return after['version'] === program.dataVersion && after['amount'] === amount * factor;
}

const passesCause = ({ metadata, edits }: WriteProgram): boolean =>
  [metadata, ...edits].some((each) => each?.endsWith('of the cause'));

const isRefused = ({ after }: Difference<unknown>, error: string): boolean =>
  after['error'] === error && listOf(after['stored']).length === HISTORY_EVENTS;

/** The variables that 0.3.0 read, by command. */
const FILTER = ['namespace', 'exclude', 'type', 'tag', 'any-of', 'where'];
const IGNORED: Readonly<Record<string, readonly string[]>> = {
  produce: ['tag'],
  import: ['tag', 'any-of'],
  'projection rebuild': FILTER,
  'group set': FILTER,
  'stream set': ['max-events', 'max-bytes', 'max-age'],
};

const KNOWN: { readonly [Of in Program as Of['family']]: readonly Known<Of>[] } = {
  write: [
    {
      reason: 'A changed copy loses the tags of its earlier values, which would select it for the wrong entity',
      from: ['0.3.0'],
      keys: ['tags'],
      applies: (difference) => changesOnly(difference, { dropped: staleTags(difference.program) }),
    },
    {
      reason: 'If a passed tag cannot be told from one of earlier data, it is dropped as in 0.4.0, with a warning',
      from: ['0.3.0'],
      keys: ['tags'],
      applies: (difference) =>
        hidesPassedTags(difference.program) &&
        changesOnly(difference, { dropped: [...PASSED_TAGS, ...staleTags(difference.program)] }) &&
        /^FLOTILLA_COPIED_TAGS: .* stored without /m.test(difference.messages),
    },
    {
      reason: '0.4.0 dropped tags that the caller had passed, and kept some tags of earlier values',
      from: ['0.4.0'],
      keys: ['tags'],
      applies: (difference) => changesOnly(difference, { added: PASSED_TAGS, dropped: staleTags(difference.program) }),
    },
    {
      reason: 'If a changed copy cannot be told from a literal, it keeps its tags as in 0.3.0, with a warning',
      from: ['0.4.0'],
      keys: ['tags'],
      applies: (difference) =>
        resemblesLiteral(difference.program) &&
        changesOnly(difference, { added: [...PASSED_TAGS, ...staleTags(difference.program)] }) &&
        /^FLOTILLA_COPIED_TAGS: .* stored with /m.test(difference.messages),
    },
    {
      reason: 'An older draft that does not declare its version gets the current one as in 0.3.0, with a warning',
      from: ['0.4.0'],
      keys: ['version', 'amount', 'refusal'],
      applies: ({ program: { origin, copy, version, dataVersion }, after, messages }) =>
        origin === 'older draft' &&
        (copy === 'fields' || (dataVersion === 1 && copy !== 'json')) &&
        after['version'] === version &&
        messages.includes('FLOTILLA_COPIED_VERSION'),
    },
    {
      reason: '0.3.0 lost the version of an older draft or of an untyped copy, so readers got a wrong amount',
      from: ['0.3.0'],
      keys: ['version', 'amount'],
      applies: (difference) =>
        (difference.program.origin === 'older draft' || difference.program.writer === 'untyped') &&
        hasTrueVersion(difference),
    },
    {
      reason: "0.4.0 took the version from another event's metadata",
      from: ['0.4.0'],
      keys: ['version', 'amount', 'refusal'],
      applies: (difference) => passesCause(difference.program) && hasTrueVersion(difference),
    },
    {
      reason: '0.3.0 lost the metadata of a draft or an event in JSON',
      from: ['0.3.0'],
      keys: ['metadata'],
      applies: ({ program: { copy, metadata }, before, after }) =>
        copy === 'json' &&
        isDeepStrictEqual(before['metadata'], {}) &&
        isDeepStrictEqual(after['metadata'], { actor: metadata?.endsWith('of the cause') ? 'lee' : 'joe' }),
    },
  ],
  rule: [
    {
      reason: 'Since 0.4.0, a passed parameter narrows an aggregate of tags. The client warns',
      from: ['0.3.0'],
      keys: ['states', 'stored'],
      applies: ({ program, messages }) => program.outer.length > 0 && messages.includes('FLOTILLA_IMPLICIT_PARAMS'),
    },
    {
      reason: 'An undefined parameter is refused, because the rule would silently cover all of its values',
      from: ['0.3.0'],
      keys: ['error'],
      applies: ({ program: { outer, unset = '' }, after, messages }) =>
        outer.includes(unset) && after['error'] === 'INVALID_ARGUMENT' && messages.includes(`error: params.${unset}:`),
    },
    {
      reason: '0.4.0 added params to the scope',
      from: ['0.3.0'],
      keys: ['refusal'],
      applies: ({ program: { scope } }) => typeof scope === 'object' && 'params' in scope,
    },
  ],
  selector: [
    {
      reason: 'A deletion refuses a term without a value, because ignoring it would delete more',
      from: ['0.3.0'],
      keys: ['error'],
      applies: (difference) =>
        /erase|drop/.test(difference.program.call) &&
        Object.values(difference.program.selector).some((term) => term === undefined || isEmptyList(term)) &&
        isRefused(difference, 'INVALID_ARGUMENT'),
    },
  ],
  command: [
    {
      reason: 'An erasure stops if a variable would narrow it, because 0.3.0 applied it and 0.4.0 ignored it',
      from: ['0.3.0', '0.4.0'],
      keys: ['error'],
      applies: (difference) =>
        difference.program.name === 'erase' &&
        difference.program.variables.some((option) => difference.messages.includes(`${variableOf(option)} does not`)) &&
        isRefused(difference, 'exit 2'),
    },
    {
      reason: 'An export of erasures stops if only a variable names its file, which a restore needs',
      from: ['0.3.0', '0.4.0'],
      keys: ['error'],
      applies: ({ program: { name, variables }, after }) =>
        name === 'erasures export' && variables.includes('output') && after['error'] === 'exit 2',
    },
    {
      reason: 'Since 0.4.0, a variable that may be meant for another command is ignored, with a warning',
      from: ['0.3.0'],
      keys: ['stored', 'result'],
      applies: ({ program: { name, variables }, messages }) => {
        const ignored = variables.filter((option) => IGNORED[name]?.includes(option));
        return (
          ignored.length > 0 && ignored.every((option) => messages.includes(`warning: ${variableOf(option)} does`))
        );
      },
    },
  ],
};

/** Returns undefined if the difference is not accepted. */
export function reasonFor(difference: Difference, release: Release): string | undefined {
  const entries: readonly Known<Omit<Program, 'seed'>>[] = KNOWN[difference.program.family];
  const { key } = difference;
  return entries.find((each) => each.from.includes(release) && each.keys.includes(key) && each.applies(difference))
    ?.reason;
}
