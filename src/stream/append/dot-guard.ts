/**
 * Wildcards skip a component that starts with a dot, and stored permissions depend on that. So that no job, exclusion
 * or schema overlooks such an event, the leader refuses whichever comes second: the event or the glob.
 */
import { runSliced, type TimeSlices } from '../../async/index.ts';
import { actorId, counter, type FlotillaError, invalidArgument, type Work } from '../../base/index.ts';
import {
  type Filter,
  type FilterTerms,
  hasDottedNamespace,
  openingBody,
  overlookedBy,
  type PackedBody,
  skipsDots,
} from '../../codecs/index.ts';
import { excerpt, formatEventId, type NamespaceFilter } from '../../event/index.ts';
import type { EventSchema, StoredFilter } from '../../state-machines/stream/index.ts';
import type { NamespaceCount } from '../base/ports.ts';
import { firstOf, retryIfOvertaken } from '../base/stream-group.ts';
import type { StreamOptions } from '../context/stream-options.ts';
import { type EventIndex, lacksIndex, Search } from '../event-index/index.ts';
import { scanLog } from '../lookup/log-scan.ts';
import type { NamespaceListing } from '../lookup/namespace-list.ts';
import { onlyNames } from '../lookup/namespace-search.ts';
import { selected } from '../lookup/selected.ts';

interface Lookups {
  readonly index: EventIndex;
  namespaces(listing: NamespaceListing, slices: TimeSlices): AsyncIterable<NamespaceCount>;
}

/** A stored filter or schema, with its name in messages. */
export interface GlobOwner {
  readonly what: string;
  readonly stored: StoredFilter | EventSchema;
}

/** Events get their ids only when the batch is appended, and no filter tests them. */
const NO_ID = { counter: counter(1), actor: actorId(1) };

/** A listing of a selective glob ends within this many names. For others, a pass over the index's files is faster. */
const SHORT_LISTING_NAMES = 1024;

const CAUSE = 'because wildcards do not match a component that starts with a dot';

export class DotGuard {
  private readonly options: StreamOptions;
  private readonly lookups: Lookups;
  private readonly compiled = new WeakMap<object, Filter>();

  constructor(options: StreamOptions, lookups: Lookups) {
    this.options = options;
    this.lookups = lookups;
  }

  /** The filters and schemas that were stored by an earlier release, and may overlook events. */
  unguarded(): GlobOwner[] {
    return this.owners().filter(({ stored }) => isUnguarded(stored));
  }

  /** Returns the error for a batch in which a guarded filter or schema would overlook an event. */
  async refusalOf({ body }: PackedBody): Promise<FlotillaError | undefined> {
    return hasDottedNamespace(body) ? await runSliced(this.options.budget.slices, this.checking(body)) : undefined;
  }

  /**
   * Returns a filter as it must be stored. Throws INVALID_ARGUMENT if it would overlook a retained event. `unchanged`
   * is the stored filter, if it has the same terms.
   */
  async marked(wanted: StoredFilter, unchanged?: StoredFilter): Promise<StoredFilter> {
    const { skipDotted, guardsDots: _, ...filter } = wanted;
    if (skipDotted) return { ...filter, skipDotted };
    const remedy = 'select by subtree, or add skipDotted: true (--skip-dotted) if you mean that';
    return (await this.canGuard(filter, unchanged, 'filter', remedy)) ? { ...filter, guardsDots: true } : filter;
  }

  /** Like {@link marked}, for the valid schemas of a settings change. */
  async markedSchemas(schemas: readonly EventSchema[]): Promise<EventSchema[]> {
    const marked: EventSchema[] = [];
    for (const { glob, schema } of schemas) {
      const entry = { glob, schema };
      const unchanged = this.options.group.state.machine.validation?.schemas.find((each) => each.glob === glob);
      const remedy = 'add "skipDotted": true to the schema if you mean that';
      const isGuarded = schema !== '' && (await this.canGuard(entry, unchanged, `schemas[${excerpt(glob)}]`, remedy));
      marked.push(isGuarded ? { ...entry, guardsDots: true } : entry);
    }
    return marked;
  }

  private async canGuard(
    wanted: GlobOwner['stored'],
    unchanged: GlobOwner['stored'] | undefined,
    field: string,
    remedy: string,
  ): Promise<boolean> {
    if (!isUnguarded(wanted)) return false;
    // What an earlier release stored is not worth a scan of the log. `doctor` lists it.
    if (unchanged !== undefined && isUnguarded(unchanged) && lacksIndex(this.lookups.index.state)) return false;
    const id = unchanged?.guardsDots ? undefined : await this.findOverlooked(overlookedBy(termsOf(wanted)));
    // A program that passes what an earlier release stored must keep running.
    if (id === undefined || (unchanged !== undefined && isUnguarded(unchanged))) return id === undefined;
    throw invalidArgument(`${field}: would overlook event ${id}, ${CAUSE}; ${remedy}`);
  }

  /** Walks the names instead of the events, unless none has a leading dot, and then scans the newest events. */
  private async findOverlooked(filter: Filter): Promise<string | undefined> {
    const { group } = this.options;
    const log = { group, index: this.lookups.index, slices: this.options.budget.slices };
    const firstIn = async (namespaces: NamespaceFilter, from: number): Promise<string | undefined> => {
      const range = [from, group.state.machine.lastCounter] as const;
      for await (const { events } of scanLog(log, { ...filter, namespaces }, range))
        if (events[0] !== undefined) return formatEventId(events[0].id);
      return undefined;
    };
    // A listing would wait for the build, and so fail a worker's start.
    for (let from = 0; lacksIndex(log.index.state);) {
      const step = await retryIfOvertaken(group, async () => {
        const { index, firstCounter } = firstOf(group);
        const span = { from: Math.max(from, index + 1), to: group.state.appliedIndex };
        if (span.from > span.to) return undefined;
        const found = await new Search(log.index, filter, { slices: log.slices }).scan(span);
        const [event] = await runSliced(log.slices, selected(found, filter, firstCounter - 1));
        return { id: event?.id, through: found.through };
      });
      if (step === undefined || step.id !== undefined) return step?.id && formatEventId(step.id);
      from = step.through + 1;
    }
    const listed = group.state.machine.lastCounter;
    const budget = { names: SHORT_LISTING_NAMES };
    for await (const row of this.lookups.namespaces({ namespaces: filter.namespaces, after: '', budget }, log.slices)) {
      const id = await firstIn(onlyNames(new Set([Buffer.from(row.name).toString()])), 1);
      if (id !== undefined) return id;
    }
    if (budget.names >= 0) return await firstIn(filter.namespaces, listed + 1);
    const indexed = await log.index.query(group.state.appliedIndex, async (view) => ({
      nextCounter: view.tail.nextCounter,
      names: await view.dottedNames(filter.namespaces, log.slices),
    }));
    if (indexed?.names === undefined) return await firstIn(filter.namespaces, 1);
    return (await firstIn(onlyNames(indexed.names), 1)) ?? (await firstIn(filter.namespaces, indexed.nextCounter));
  }

  private *checking(body: Uint8Array): Work<FlotillaError | undefined> {
    const reader = yield* openingBody(body);
    const nowMs = Date.now();
    for (const { what, stored } of this.owners()) {
      if (!stored.guardsDots) continue;
      const filter = this.compiled.get(stored) ?? overlookedBy(termsOf(stored));
      this.compiled.set(stored, filter);
      yield;
      if (!reader.namespaces.some((name) => filter.namespaces.matches(name))) continue;
      for (let position = 0; position < reader.count; position++) {
        yield;
        const namespace = reader.namespaceOf(position);
        if (!filter.namespaces.matches(namespace)) continue;
        if (filter.condition && !(yield* filter.condition(reader.eventAt(position, NO_ID, nowMs)))) continue;
        return invalidArgument(
          `events[${position}].namespace: ${what} would overlook ${excerpt(namespace)}, ${CAUSE}; write the dot as ` +
            '%2E, or replace the glob with a subtree, or store it with skipDotted: true; nothing was appended',
        );
      }
    }
    return undefined;
  }

  private owners(): GlobOwner[] {
    const { groups, channels, projections, validation } = this.options.group.state.machine;
    return [
      ...groups.all().map(({ name, webhook, settings }) => ({
        what: `${webhook === undefined ? 'consumer group' : 'webhook'} "${name}"`,
        stored: settings.filter,
      })),
      ...channels.map(({ name, filter }) => ({ what: `channel "${name}"`, stored: filter })),
      ...projections.map(({ name, filter }) => ({ what: `projection "${name}"`, stored: filter })),
      ...(validation?.schemas ?? []).map((stored) => ({ what: `the schema for ${excerpt(stored.glob)}`, stored })),
    ];
  }
}

function termsOf(stored: GlobOwner['stored']): FilterTerms {
  return 'schema' in stored ? { globs: [stored.glob] } : stored;
}

/** Whether it can overlook events, and is neither guarded nor meant to skip them. */
export function isUnguarded(stored: GlobOwner['stored']): boolean {
  if (stored.guardsDots || !skipsDots(termsOf(stored))) return false;
  return ('schema' in stored ? JSON.parse(stored.schema) : stored).skipDotted !== true;
}
