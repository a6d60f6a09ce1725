/** Finds out which queues the events of a consumer group can have, and whether an ordering key can span several. */
import {
  type Component,
  NamespaceClass,
  type OrderRule,
  type Pattern,
  patternOfTemplate,
  patternsOfSelectors,
  type QueryItem,
} from '../../event/index.ts';
import type { GroupSettings, StoredFilter } from '../../state-machines/stream/index.ts';

export interface QueueSurvey {
  /** False if there were too many classes of namespaces. The other fields then cover only some. */
  readonly isComplete: boolean;
  /** The positions of the priority filters that can be an event's first match. */
  readonly priorities: ReadonlySet<number>;
  /** Whether `fairness.by` applies to any event. */
  readonly hasTenants: boolean;
  readonly split: SplitKey | undefined;
}

/** An ordering key whose events can be in different queues. */
export interface SplitKey {
  readonly setting: 'priorities' | 'fairness';
  /** Undefined if the key is the namespace. */
  readonly rule: OrderRule | undefined;
  /** The namespaces of such events, as globs. */
  readonly examples: readonly string[];
}

/** Limits the time for which a survey blocks the event loop to about 100 ms. */
const WORK_MAX = 200_000;
/** The priority or tenant of events that differ in it, although they have the same key and class of namespace. */
const VARIES = '\0';

/** The events with one ordering key, and what the first of them that was found has. */
interface Key {
  readonly id: number | string;
  /** The number of leading components that their namespaces share. */
  readonly depth: number;
  first?: Readonly<Record<SplitKey['setting'] | 'example', string>>;
}

/** A rule that gives an event its key. */
interface Keying {
  readonly rule: OrderRule | undefined;
  readonly key: Key;
  /** Whether no other rule can take precedence. */
  readonly isCertain?: boolean;
}

/** What the leading components of a namespace have decided. */
interface Place {
  readonly names: NamespaceClass;
  readonly path: readonly Component[];
  /** The rule for the events without an ordering tag. Undefined if their key is the namespace. */
  readonly plain: Keying | undefined;
  readonly tagged: readonly Keying[];
  /** The length of the template of `fairness.by`, if it has matched. */
  readonly tenantDepth: number | undefined;
}

/** The patterns of a filter. An item that does not depend on the namespace alone `isVague`. */
interface Selection {
  readonly own: readonly Pattern[];
  readonly excluded: readonly Pattern[];
  readonly items: readonly { readonly patterns: readonly Pattern[]; readonly isVague: boolean }[];
}

export function surveyQueues(settings: GroupSettings): QueueSurvey {
  return new Survey(settings).run();
}

class Survey {
  private readonly isOrdered: boolean;
  private readonly by: OrderRule | undefined;
  private readonly tenantPattern: Pattern;
  private readonly filter: Selection;
  private readonly selected: ReadonlySet<Pattern>;
  private readonly filters: readonly Selection[];
  private readonly rules: ReadonlyMap<Pattern, OrderRule>;
  /** By class of namespace or by tag prefix. One key stands for all that behave alike. */
  private readonly keys = new Map<string, Key>();
  private readonly priorities = new Set<number>();
  private hasTenants = false;
  private split: SplitKey | undefined;

  constructor({ filter, order, orderBy = [], priorities = [], fairness }: GroupSettings) {
    this.isOrdered = order !== 'none';
    this.by = fairness?.by;
    this.tenantPattern = patternOfTemplate(this.by?.namespace);
    // The exclusions of a consumer group can miss a name with a leading dot.
    this.filter = selectionOf({ ...filter, exclude: filter.guardsDots ? filter.exclude : [] });
    this.selected = new Set(this.filter.own);
    this.filters = priorities.map(selectionOf);
    this.rules = new Map(orderBy.map((rule) => [patternOfTemplate(rule.namespace), rule]));
  }

  run(): QueueSurvey {
    const isComplete = this.visitAll();
    return { isComplete, priorities: this.priorities, hasTenants: this.hasTenants, split: this.split };
  }

  /** Goes breadth first, so that the examples are short. */
  private visitAll(): boolean {
    const patterns = [this.filter, ...this.filters].flatMap(({ own, excluded, items }) => [
      ...own,
      ...excluded,
      ...items.flatMap((item) => item.patterns),
    ]);
    const names = NamespaceClass.of([...patterns, ...this.rules.keys(), this.tenantPattern]);
    const places = [this.entered({ names, path: [], plain: undefined, tagged: [], tenantDepth: undefined })];
    const seen = new Set<string>();
    let work = 0;
    for (const parent of places)
      for (const [component, child] of parent.names.children()) {
        work += child.size;
        if (work > WORK_MAX) return false;
        if (!child.mayMatch((pattern) => this.selected.has(pattern))) continue;
        const place = this.entered({ ...parent, names: child, path: [...parent.path, component] });
        const keyings = [place.plain, ...place.tagged].map((each) => each && [each, this.tenantOf(place, each)]);
        const id = JSON.stringify([child.id, place.tenantDepth, keyings], (name, value) =>
          name === 'key' ? value.id : value,
        );
        if (seen.has(id)) continue;
        seen.add(id);
        places.push(place);
        this.visit(place);
      }
    return true;
  }

  /** Applies the templates that end at a place. They are longer than the earlier ones, and so take precedence. */
  private entered(place: Place): Place {
    const { names, path } = place;
    const matching = names.matching();
    const rules = matching.flatMap((pattern) => this.rules.get(pattern) ?? []);
    const [plainRule, ...others] = rules.filter(({ tag }) => tag === undefined);
    const tagged = rules.flatMap((rule): Keying[] => {
      if (rule.tag === undefined) return [];
      const isCertain = plainRule === undefined || (others.length === 0 && plainRule.namespace === rule.namespace);
      return [{ rule, key: this.keyFor(this.shortestPrefixOf(rule.tag), 0), isCertain }];
    });
    const plain = plainRule && { rule: plainRule, key: this.keyFor(`\0${path.length} ${names.id}`, path.length) };
    const tenantDepth =
      this.by !== undefined && matching.includes(this.tenantPattern) ? path.length : place.tenantDepth;
    // Keys that differ in whether they have a tenant do not behave alike.
    const own = plain && (tenantDepth === undefined ? plain : { ...plain, key: this.tenantKeyFor(plain.key) });
    return { ...place, tenantDepth, plain: own ?? place.plain, tagged: plain ? tagged : [...place.tagged, ...tagged] };
  }

  private tenantKeyFor({ id, depth }: Key): Key {
    return this.keyFor(`\0tenant ${id}`, depth);
  }

  private keyFor(name: string, depth: number): Key {
    return this.keys.getOrInsertComputed(name, () => ({ id: this.keys.size, depth }));
  }

  /** The rules for `order` and `order:` can give events the same key. */
  private shortestPrefixOf(tag: string): string {
    let shortest = tag;
    for (const rule of this.rules.values()) if (rule.tag && shortest.startsWith(rule.tag)) shortest = rule.tag;
    return shortest;
  }

  private visit(place: Place): void {
    const matching = new Set(place.names.matching());
    if (verdictOf(this.filter, matching) === 'no') return;
    const verdicts = this.filters.map((filter) => verdictOf(filter, matching));
    const first = verdicts.includes('yes') ? verdicts.indexOf('yes') : verdicts.length;
    for (const [at, verdict] of verdicts.entries()) if (at <= first && verdict !== 'no') this.priorities.add(at);
    this.hasTenants ||= place.tenantDepth !== undefined;
    if (!this.isOrdered) return;
    const priorities = verdicts.slice(0, first).includes('maybe') ? VARIES : String(first);
    const example = place.path.map(({ text }) => text).join('/');
    const plain = place.plain ?? { rule: undefined, key: { id: '', depth: place.path.length } };
    for (const keying of [plain, ...place.tagged]) {
      const found = { priorities, fairness: this.tenantOf(place, keying), example };
      keying.key.first ??= found;
      const { first: other } = keying.key;
      for (const setting of ['priorities', 'fairness'] as const)
        if (found[setting] === VARIES || found[setting] !== other[setting])
          this.split ??= { setting, rule: keying.rule, examples: [...new Set([other.example, example])] };
    }
  }

  /** Returns the same text for the events of a key that have the same tenant. */
  private tenantOf({ path, tenantDepth, tagged }: Place, { rule, key }: Keying): string {
    if (tenantDepth === undefined) return 'shared';
    const prefix = this.by?.tag;
    if (prefix === undefined) {
      const undecided = path.slice(key.depth, tenantDepth);
      return undecided.every(({ isLiteral }) => isLiteral) ? `/${undecided.map(({ text }) => text).join('/')}` : VARIES;
    }
    // The tenant's tag must be the key of every event that has one.
    if (tagged.some((each) => each.rule?.tag !== prefix) || !tagged.some(({ isCertain }) => isCertain)) return VARIES;
    return rule?.tag === undefined ? 'shared' : 'key';
  }
}

function selectionOf(filter: StoredFilter): Selection {
  const { exclude, anyOf = [{}], where, ignoreCase } = filter;
  const hasLabels = ({ types, tags }: QueryItem): boolean => Boolean(types?.length || tags?.length);
  return {
    own: patternsOfSelectors(filter, ignoreCase),
    excluded: exclude.length === 0 ? [] : patternsOfSelectors({ globs: exclude }, ignoreCase),
    items: anyOf.map((item) => ({
      patterns: patternsOfSelectors(item, ignoreCase),
      isVague: where.length > 0 || hasLabels(filter) || hasLabels(item),
    })),
  };
}

function verdictOf({ own, excluded, items }: Selection, matching: ReadonlySet<Pattern>): 'yes' | 'maybe' | 'no' {
  const matches = (patterns: readonly Pattern[]): boolean => patterns.some((pattern) => matching.has(pattern));
  const found = matches(own) && !matches(excluded) ? items.filter(({ patterns }) => matches(patterns)) : [];
  if (found.length === 0) return 'no';
  return found.every(({ isVague }) => isVague) ? 'maybe' : 'yes';
}
