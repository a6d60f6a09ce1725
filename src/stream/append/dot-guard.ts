/**
 * `/mails/*` matches `/mails/.ann` in a stored filter or schema, which must not overlook an event. In a read, a
 * condition or a permission it does not. This file refuses what would fall between the two meanings.
 */
import { runSliced } from '../../async/index.ts';
import { type FlotillaError, invalidArgument, type Work } from '../../base/index.ts';
import {
  compileStoredFilter,
  type Filter,
  type FilterTerms,
  hasDottedNamespace,
  openingBody,
  type PackedBody,
  queriedFieldsOf,
  skipsDots,
} from '../../codecs/index.ts';
import {
  type AppendCondition,
  compileGlob,
  compileQuery,
  definitionAt,
  type Event,
  excerpt,
  globListsOf,
  globOfTemplate,
  isSystemNamespace,
  LEADING_DOT,
  matchesQuery,
} from '../../event/index.ts';
import type { Definition, EventSchema, StoredFilter } from '../../state-machines/stream/index.ts';
import type { StreamOptions } from '../context/stream-options.ts';
import { type EventIndex, lacksIndex } from '../event-index/index.ts';
import { scanLog } from '../lookup/log-scan.ts';

type Globbed = StoredFilter | EventSchema;

export class DotGuard {
  private readonly options: StreamOptions;
  private readonly index: EventIndex;

  constructor(options: StreamOptions, index: EventIndex) {
    this.options = options;
    this.index = index;
  }

  /** Names the filters and schemas that were stored before 0.8.0, and may overlook events. */
  unmarked(): string[] {
    const { schemas = [] } = this.options.group.state.machine.validation ?? {};
    const named = schemas.map((stored) => [`the schema for ${excerpt(stored.glob)}`, stored] as const);
    return [...this.filters(), ...named].filter(([, stored]) => isUnmarked(stored)).map(([name]) => name);
  }

  async refusalOf(
    { body }: PackedBody,
    conditions: readonly AppendCondition[] = [],
  ): Promise<FlotillaError | undefined> {
    if (!hasDottedNamespace(body)) return undefined;
    return await runSliced(this.options.budget.slices, this.checking(body, conditions));
  }

  /** Returns a filter or schema as it must be stored. `unchanged` is the stored one, if it has the same terms. */
  async marked<Wanted extends Globbed>(wanted: Wanted, unchanged?: Globbed): Promise<Wanted> {
    if (!isUnmarked(wanted)) return wanted;
    // A program that passes what it stored before 0.8.0 may rely on the skipping, if the stream has such an event.
    const mayRely = unchanged !== undefined && isUnmarked(unchanged);
    if (mayRely && (lacksIndex(this.index.state) || (await this.findDependent(wanted)))) return wanted;
    return { ...wanted, guardsDots: true };
  }

  private async findDependent(stored: Globbed): Promise<Event | undefined> {
    const { group, budget } = this.options;
    const log = { group, index: this.index, slices: budget.slices };
    for await (const { events } of scanLog(log, dependingOnDots(termsOf(stored)), [1, group.state.machine.lastCounter]))
      if (events.length > 0) return events[0];
    return undefined;
  }

  private *checking(body: Uint8Array, conditions: readonly AppendCondition[]): Work<FlotillaError | undefined> {
    const reader = yield* openingBody(body);
    const positions = [...new Array(reader.count).keys()].filter((at) => isDotted(reader.namespaceOf(at)));
    const describe = (at: number): string => `events[${at}].namespace: ${excerpt(reader.namespaceOf(at))}`;
    for (const at of positions) {
      yield;
      if (escapesRules(this.options.group.state.machine.definitions, reader.namespaceOf(at)))
        return invalidArgument(
          `${describe(at)} would escape the rules on the tags of its recorded definition, whose parameters do not ` +
            'match a leading dot; write the dot as %2E; nothing was appended',
        );
    }
    // An aggregate reads by its condition, so it would never see its own event.
    for (const { terms } of conditions) {
      if (!skipsDots(terms)) continue;
      const skipping = compileQuery(terms);
      const matching = compileQuery({ ...terms, matchDotted: true });
      for (const at of positions) {
        yield;
        const event = queriedFieldsOf(reader, at);
        if (matchesQuery(matching, event) && !matchesQuery(skipping, event))
          return invalidArgument(
            `${describe(at)} would escape the condition of its own batch, whose wildcards do not match a leading ` +
              'dot; write the dot as %2E, or select by subtree; nothing was appended',
          );
      }
    }
    return undefined;
  }

  private filters(): (readonly [name: string, stored: StoredFilter])[] {
    const { groups, channels, projections } = this.options.group.state.machine;
    return [
      ...groups
        .all()
        .map(
          ({ name, webhook, settings }) =>
            [`${webhook ? 'webhook' : 'consumer group'} "${name}"`, settings.filter] as const,
        ),
      ...channels.map(({ name, filter }) => [`channel "${name}"`, filter] as const),
      ...projections.map(({ name, filter }) => [`projection "${name}"`, filter] as const),
    ];
  }
}

/** Whether it can skip leading dots, although nobody has asked for that. */
export function isUnmarked(stored: Globbed): boolean {
  if (stored.guardsDots || !skipsDots(termsOf(stored))) return false;
  return ('schema' in stored ? JSON.parse(stored.schema) : stored).skipDotted !== true;
}

function termsOf(stored: Globbed): FilterTerms {
  return 'schema' in stored ? { globs: [stored.glob] } : stored;
}

/** System copies are exempt, because nobody could correct them. */
function isDotted(namespace: string): boolean {
  return LEADING_DOT.test(namespace) && !isSystemNamespace(namespace);
}

/** A rule by tags selects its kinds by their templates, as a read does. */
function escapesRules(definitions: readonly Definition[], namespace: string): boolean {
  if (!definitionAt(definitions, namespace, ({ tags = [] }) => tags.some(({ removed }) => !removed))) return false;
  return !definitions.some(({ template }) => compileGlob(globOfTemplate(template)).matches(namespace));
}

/** Matches the events that the terms select under only one of the two meanings. */
function dependingOnDots(terms: FilterTerms): Filter {
  const skipping = compileStoredFilter({ ...terms, guardsDots: false });
  const matching = compileStoredFilter({ ...terms, guardsDots: true });
  return {
    namespaces: {
      prefixes: matching.namespaces.prefixes,
      globLists: () => globListsOf(matching.namespaces),
      matches: isDotted,
    },
    *condition(event) {
      return (yield* selects(skipping, event)) !== (yield* selects(matching, event));
    },
  };
}

function* selects({ namespaces, condition }: Filter, event: Event): Work<boolean> {
  return namespaces.matches(event.namespace) && (condition === undefined || (yield* condition(event)));
}
