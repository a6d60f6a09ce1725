import { invalidArgument, LIMITS } from '../../base/index.ts';
import { orderRulesFromProto, type proto } from '../../codecs/index.ts';
import {
  compileNamespaces,
  globsOfPatterns,
  mayMatchTemplate,
  type OrderRule,
  patternsOf,
  RuleIndex,
} from '../../event/index.ts';
import type { FollowedDefinitions } from '../consumers/followed-definitions.ts';
import { warnOnce } from '../options/warnings.ts';
import type { Event } from '../read/event.ts';
import type { FilterOptions } from '../read/filter-options.ts';
import type { EventCatalog } from './event-catalog.ts';
import type { EventKind } from './event-kind.ts';
import { namespaceTermsOf } from './migration/tag-selection.ts';
import { trialTags } from './trial-tags.ts';

/** The definitions of a typed consumer group or projection. Checks that the order that they ask for holds. */
export class FollowedKinds implements FollowedDefinitions {
  readonly orderKeys: readonly NonNullable<EventKind['orderKey']>[];
  readonly definitions: proto.WorkerDefinitions | undefined;
  tagCheck: FollowedDefinitions['tagCheck'];
  checkNew: FollowedDefinitions['checkNew'];
  sweep: FollowedDefinitions['sweep'];
  private readonly catalog: EventCatalog;
  private readonly kinds: readonly EventKind[];
  /** The kinds whose ordering keys the consumer group gets. */
  private readonly ordering: readonly EventKind[];
  /** One kind for each tag prefix that orders events. Empty until the consumer group is known to use that order. */
  private readonly byOrderTag = new Map<string, EventKind>();

  constructor(catalog: EventCatalog, kinds = catalog.kinds, options: FilterOptions = {}) {
    const globsOf = (some: readonly EventKind[]): string[] => some.map(({ template }) => template.glob);
    const all = globsOf(catalog.kinds);
    const selected = new Set(globsOf(kinds));
    const fits = all.length <= LIMITS.queryTemplates && all.join('').length <= LIMITS.queryBytes;
    this.catalog = catalog;
    this.kinds = kinds;
    this.ordering = withoutOverriding(
      kinds,
      selectedBy(kinds, { ...namespaceTermsOf(options), ignoreCase: options.ignoreCase ?? false }),
    );
    this.orderKeys = [...new Set(this.ordering.flatMap(({ orderKey }) => orderKey ?? []))];
    this.definitions = fits
      ? { selected: [...selected], others: all.filter((glob) => !selected.has(glob)) }
      : undefined;
  }

  requireConsistentOrder(filter: proto.Filter | undefined): void {
    const kinds = selectedBy(this.kinds, filter);
    const defined = indexOf(kinds);
    const tagged = new Map(kinds.map((kind) => [ruleOf(kind)?.tag?.slice(0, -1), kind]));
    for (const kind of kinds) {
      const { text } = kind.template;
      if (kind.hasOrderBy && !defined.ordersLike(ruleOf(kind), text))
        throw invalidArgument(
          `${text}.orderBy: is ${describe(ruleOf(kind))}, but another definition orders these events by ` +
            `${describe(defined.ruleFor(text))}; give both the same orderBy`,
        );
      for (const [name, other] of kind.hasOrderBy ? [] : tagged)
        if (name !== undefined && givesValue(kind, name))
          throw invalidArgument(`${text}: its events ${unorderedBeside(kind, other)}`);
    }
  }

  spansNamespaces(filters: readonly (proto.Filter | undefined)[]): boolean {
    const kinds = [...new Set(filters.flatMap((filter) => selectedBy(this.catalog.kinds, filter)))];
    const defined = indexOf(kinds);
    const keyed = kinds.flatMap(({ template: { text } }) => {
      const rule = defined.ruleFor(text);
      if (rule === undefined) return [];
      const rest = text.split('/').slice(rule.namespace?.split('/').length);
      return [{ rule, isWide: rule.tag !== undefined || rest.some((part) => part.startsWith('{')) }];
    });
    return keyed.some(({ isWide }) => isWide) || new Set(keyed.map(({ rule }) => rule)).size < keyed.length;
  }

  ordersByEntity({ filter, order, orderBy, derivedOrder }: proto.GroupSettings): boolean {
    const given = order === 0 || derivedOrder ? undefined : new RuleIndex(orderRulesFromProto(orderBy));
    if (given?.rules.length === 0) return false;
    const effective = given ?? indexOf(this.ordering);
    const explicit = given ?? indexOf(this.ordering.filter(({ hasOrderBy }) => hasOrderBy));
    const kinds = selectedBy(this.kinds, filter);
    const namesEntity = ({ template: { text, parameters } }: EventKind): boolean => {
      const rule = effective.ruleFor(text);
      if (rule?.tag !== undefined) return true;
      // Without an `orderBy`, the first of several parameters may be a tenant.
      return (rule?.namespace ?? text).includes('{') && (parameters.length === 1 || explicit.ordersLike(rule, text));
    };
    return kinds.length > 0 && kinds.every(namesEntity);
  }

  checkOrder(group: string, stored: readonly OrderRule[], filter: proto.Filter | undefined): void {
    const kinds = selectedBy(this.kinds, filter);
    const actual = new RuleIndex(stored);
    const defined = indexOf(this.ordering);
    const ambiguous: EventKind[] = [];
    for (const kind of kinds) {
      const { text, parameters } = kind.template;
      const own = ruleOf(kind);
      const effective = defined.ruleFor(text);
      const isOverridden = !defined.ordersLike(own, text);
      if (own?.tag !== undefined) this.byOrderTag.set(own.tag, kind);
      if (!kind.hasOrderBy && !isOverridden && parameters.length > 1) ambiguous.push(kind);
      if (!actual.ordersLike(effective, text))
        warnOnce(
          'FLOTILLA_ORDER_DIFFERS',
          `consumer group ${group} orders ${text} by ${describe(actual.ruleFor(text))}, but the orderBy of its ` +
            `definition is ${describe(effective)}; another release has set that order: if it was rolled back, ` +
            "call set({ order: 'entity' })",
        );
    }
    warnOfAmbiguity(group, ambiguous);
  }

  /** Another program may have stored the event. */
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
      return other && unorderedBeside(kind, other);
    }
    const { length } = tags.filter((tag) => tag.startsWith(prefix));
    if (length > 1) return `has several tags for its orderBy ${describe(rule)}; only the first in sort order counts`;
    if (length === 1 || kind.omitsTag(prefix.slice(0, -1), event)) return undefined;
    return `lacks the tag of its orderBy ${describe(rule)}, so it is not ordered by it; derive it in every writer`;
  }
}

/** The kinds of which a filter may select events. */
function selectedBy(kinds: readonly EventKind[], filter: Partial<proto.Filter> | undefined): EventKind[] {
  const { types = [], exclude = [], ignoreCase = false } = filter ?? {};
  const fold = (text: string): string => (ignoreCase ? text.toLowerCase() : text);
  const globs = globsOfPatterns(patternsOf(filter ?? {})).map(fold);
  const excluded = exclude.length > 0 ? compileNamespaces({ globs: exclude, ignoreCase }) : undefined;
  const isOtherType = ({ type }: EventKind): boolean => type !== undefined && !types.includes(type);
  // If no default type is listed, the events get their types by hand.
  const byType = types.length > 0 && !kinds.every(isOtherType);
  return kinds.filter(
    (kind) =>
      (globs.includes(kind.template.glob) || globs.some((glob) => mayMatchTemplate(glob, fold(kind.template.text)))) &&
      !(byType && isOtherType(kind)) &&
      !excluded?.matches(kind.template.text),
  );
}

/** Leaves out the kinds that are not followed, if their key would replace the `orderBy` of one that is. */
function withoutOverriding(kinds: readonly EventKind[], followed: readonly EventKind[]): EventKind[] {
  const overrides = (other: EventKind, kind: EventKind): boolean =>
    kind.hasOrderBy && !indexOf([kind, other]).ordersLike(ruleOf(kind), kind.template.text);
  return kinds.filter((other) => followed.includes(other) || !followed.some((kind) => overrides(other, kind)));
}

function givesValue({ knownTags, tags }: EventKind, name: string): boolean {
  return knownTags.includes(name) && trialTags(tags)[name] !== undefined;
}

function indexOf(kinds: readonly EventKind[]): RuleIndex {
  return new RuleIndex(kinds.flatMap((kind) => ruleOf(kind) ?? []));
}

function unorderedBeside({ template }: EventKind, other: EventKind): string {
  const entity = template.entity ?? template.text;
  return (
    `can run beside ${other.template.text} events with the same tag, because its definition has no orderBy; ` +
    `set it to '${entity}' to keep this order, or to ${describe(ruleOf(other))} if the events of one ${entity} ` +
    'may run out of order'
  );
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
