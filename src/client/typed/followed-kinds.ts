import { LIMITS } from '../../base/index.js';
import type { proto } from '../../codecs/index.js';
import { globsOfPatterns, mayLieBelow, type NamespacePatterns, type OrderRule, RuleIndex } from '../../event/index.js';
import type { FollowedDefinitions } from '../consumers/followed-definitions.js';
import { warnOnce } from '../options/warnings.js';
import type { Event } from '../read/event.js';
import type { EventCatalog } from './event-catalog.js';
import type { EventKind } from './event-kind.js';

/** The definitions of a typed consumer group or projection. Warns if the order that they ask for does not hold. */
export class FollowedKinds implements FollowedDefinitions {
  readonly orderKeys: readonly NonNullable<EventKind['orderKey']>[];
  readonly definitions: proto.WorkerDefinitions | undefined;
  private readonly catalog: EventCatalog;
  private readonly kinds: readonly EventKind[];
  /** One kind for each tag prefix that orders events. Empty until the consumer group is known to use that order. */
  private readonly byOrderTag = new Map<string, EventKind>();

  constructor(catalog: EventCatalog, kinds = catalog.kinds) {
    const globsOf = (some: readonly EventKind[]): string[] => some.map(({ template }) => template.glob);
    const all = globsOf(catalog.kinds);
    const selected = new Set(globsOf(kinds));
    const fits = all.length <= LIMITS.queryTemplates && all.join('').length <= LIMITS.queryBytes;
    this.catalog = catalog;
    this.kinds = kinds;
    this.orderKeys = [...new Set(kinds.flatMap(({ orderKey }) => orderKey ?? []))];
    this.definitions = fits
      ? { selected: [...selected], others: all.filter((glob) => !selected.has(glob)) }
      : undefined;
  }

  checkOrder(group: string, stored: readonly OrderRule[], filter: NamespacePatterns): void {
    const globs = globsOfPatterns(filter);
    const kinds = this.kinds.filter(
      ({ template }) =>
        globs.includes(template.glob) || globs.some((glob) => mayLieBelow(glob, template.text, filter.ignoreCase)),
    );
    const [actual, defined] = [new RuleIndex(stored), new RuleIndex(this.kinds.flatMap((kind) => ruleOf(kind) ?? []))];
    const ambiguous: EventKind[] = [];
    for (const kind of kinds) {
      const { text, parameters } = kind.template;
      const [own, effective] = [ruleOf(kind), defined.ruleFor(text)];
      const isOverridden = !defined.ordersLike(own, text);
      if (own?.tag !== undefined) this.byOrderTag.set(own.tag, kind);
      if (!kind.hasOrderBy && !isOverridden && parameters.length > 1) ambiguous.push(kind);
      const differs = (wanted: OrderRule | undefined, remedy: string): void =>
        warnOnce(
          'FLOTILLA_ORDER_DIFFERS',
          `consumer group ${group} orders ${text} by ${describe(actual.ruleFor(text))}, but the orderBy of its ` +
            `definition is ${describe(wanted)}; ${remedy}`,
        );
      if (!actual.ordersLike(effective, text))
        differs(effective, "another release has set that order: if it was rolled back, call set({ order: 'entity' })");
      else if (kind.hasOrderBy && isOverridden)
        differs(own, 'the longer orderBy of another definition also covers it, so give both the same one');
    }
    warnOfAmbiguity(group, ambiguous);
  }

  /** A tag comes from a function or from the producer, so only an event shows whether it has one. */
  checkTags(group: string, event: Event): void {
    const kind = this.byOrderTag.size === 0 ? undefined : this.catalog.kindAt(event.namespace);
    const problem = kind && this.tagProblemOf(kind, event);
    if (kind === undefined || problem === undefined) return;
    const message = `consumer group ${group} got a ${kind.template.text} event that ${problem}`;
    warnOnce('FLOTILLA_ORDER_TAG', `${message} (event ${event.id})`, message);
  }

  private tagProblemOf(kind: EventKind, event: Event): string | undefined {
    const { tags } = event;
    const rule = ruleOf(kind);
    const prefix = rule?.tag;
    if (prefix === undefined) {
      const other = kind.hasOrderBy
        ? undefined
        : tags.map((tag) => this.byOrderTag.get(tag.slice(0, tag.indexOf(':') + 1))).find(Boolean);
      if (other === undefined) return undefined;
      const entity = kind.template.entity ?? kind.template.text;
      return (
        `can run beside ${other.template.text} events with the same tag, because its definition has no orderBy; ` +
        `set it to '${entity}' to keep this order, or to ${describe(ruleOf(other))} if the events of one ${entity} ` +
        'may run out of order'
      );
    }
    const { length } = tags.filter((tag) => tag.startsWith(prefix));
    if (length > 1) return `has several tags for its orderBy ${describe(rule)}; only the first in sort order counts`;
    if (length === 1 || kind.omitsTag(prefix.slice(0, -1), event)) return undefined;
    return `lacks the tag of its orderBy ${describe(rule)}, so it is not ordered by it; derive it in every writer`;
  }
}

function warnOfAmbiguity(group: string, [first, ...others]: readonly EventKind[]): void {
  if (first === undefined) return;
  const { text, entity } = first.template;
  const more =
    others.length === 0 ? '' : `; this also applies to ${others.length} more, such as ${others[0]?.template.text}`;
  warnOnce(
    'FLOTILLA_ORDER_AMBIGUOUS',
    `consumer group ${group} runs all events of one ${entity} in turn, because ${text} has several parameters and no ` +
      `orderBy; set orderBy in its definition to '${entity}' to keep this order, or to ` +
      `'${text.slice(0, text.lastIndexOf('}') + 1)}' if the events of one ${entity} may run out of order${more}`,
  );
}

function ruleOf({ orderKey }: EventKind): OrderRule | undefined {
  return typeof orderKey === 'string' ? { namespace: orderKey } : orderKey;
}

function describe(rule: OrderRule | undefined): string {
  if (rule === undefined) return 'its namespace';
  return rule.tag === undefined ? `'${rule.namespace}'` : `{ tag: '${rule.tag.replace(/:$/, '')}' }`;
}
