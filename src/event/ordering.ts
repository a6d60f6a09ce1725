import { hasControls, invalidArgument, LIMITS } from '../base/index.ts';
import { excerpt, utf8Length } from './text.ts';

/** Assigns an ordering key to some events. It has at least one of the two fields. */
export interface OrderRule {
  /** A template such as `/orders/{id}`. The rule applies to its namespaces and everything below them. */
  readonly namespace?: string | undefined;
  /**
   * The key is the event's tag with this prefix. If absent, it is the part of the namespace that the template matches.
   */
  readonly tag?: string | undefined;
}

export interface OrderedEvent {
  readonly namespace: string;
  /** In sorted order. */
  readonly tags?: readonly string[] | undefined;
}

/** The prefix of an ordering key that is a tag. No namespace contains this character. */
const TAG_MARK = '\0';
const PARAMETER = /^\{[A-Za-z]\w*\}$/;
const ANY = '*';

/** A node of the trie of templates. */
interface Branch {
  readonly children: Map<string, Branch>;
  readonly tags: string[];
  isKey: boolean;
}

interface Match {
  readonly key: string;
  /** The length of the namespace's matching part. */
  readonly length: number;
}

/** Maps events to ordering keys. The longest template that yields a key wins, and the default key is the namespace. */
export class Ordering {
  private readonly root = newBranch();
  readonly hasRules: boolean;

  constructor(rules: readonly OrderRule[] = []) {
    this.hasRules = rules.length > 0;
    for (const { namespace, tag } of rules) {
      let branch = this.root;
      for (const part of partsOf(namespace)) branch = branch.children.getOrInsertComputed(part, newBranch);
      if (tag === undefined) branch.isKey = true;
      else branch.tags.push(tag);
    }
  }

  keyOf(event: OrderedEvent): string {
    return (this.hasRules ? this.ruledKeyOf(event) : undefined) ?? event.namespace;
  }

  /** Undefined if no rule gives the event a key. */
  ruledKeyOf(event: OrderedEvent): string | undefined {
    return longestMatch(this.root, event, -1)?.key;
  }
}

/** The tag that a key stands for, or undefined if the key is a namespace. */
export function tagOfKey(key: string): string | undefined {
  return key.startsWith(TAG_MARK) ? key.slice(1) : undefined;
}

function newBranch(): Branch {
  return { children: new Map(), tags: [], isKey: false };
}

/**
 * Finds the longest match at or below `branch`. `length` is the number of namespace characters that lead to `branch`,
 * or -1 at the root.
 */
function longestMatch(branch: Branch, event: OrderedEvent, length: number): Match | undefined {
  const { namespace } = event;
  if (length < namespace.length && branch.children.size > 0) {
    const slash = namespace.indexOf('/', length + 1);
    const end = slash === -1 ? namespace.length : slash;
    const part = namespace.slice(length + 1, end);
    const exact = branch.children.get(part);
    const any = part === '' ? undefined : branch.children.get(ANY);
    const one = exact && longestMatch(exact, event, end);
    const other = any && longestMatch(any, event, end);
    const longer = other !== undefined && other.length > (one?.length ?? -1) ? other : one;
    if (longer !== undefined) return longer;
  }
  for (const prefix of branch.tags) {
    const tag = event.tags?.find((each) => each.startsWith(prefix));
    if (tag !== undefined) return { key: TAG_MARK + tag, length };
  }
  return branch.isKey ? { key: namespace.slice(0, length), length } : undefined;
}

function partsOf(template: string | undefined): string[] {
  return template?.split('/').map((part) => (PARAMETER.test(part) ? ANY : part)) ?? [];
}

/** Returns a rule's template without its parameter names. Rules with the same shape apply to the same namespaces. */
function shapeOf({ namespace }: OrderRule): string {
  return partsOf(namespace).join('/');
}

function identityOf(rule: OrderRule): string {
  return `${shapeOf(rule)}${TAG_MARK}${rule.tag ?? ''}`;
}

/** Validates rules, and removes duplicates and absent fields. Throws INVALID_ARGUMENT. */
export function checkedOrderRules(rules: readonly OrderRule[], field = 'orderBy'): OrderRule[] {
  const distinct = new Map<string, OrderRule>();
  let bytes = 0;
  for (const [at, { namespace, tag }] of rules.entries()) {
    const name = rules.length === 1 ? field : `${field}[${at}]`;
    if (namespace === undefined && tag === undefined)
      throw invalidArgument(`${name}: specify a namespace template, such as /orders/{id}, or a tag prefix`);
    if (namespace !== undefined) bytes += checkTemplate(namespace, name);
    if (tag !== undefined) bytes += checkText(tag, `${name}.tag`);
    const rule = { ...(namespace !== undefined && { namespace }), ...(tag !== undefined && { tag }) };
    distinct.getOrInsert(identityOf(rule), rule);
  }
  if (distinct.size > LIMITS.orderRules || bytes > LIMITS.orderRuleBytes)
    throw invalidArgument(`${field}: exceeds the limit of ${LIMITS.orderRules} keys or ${LIMITS.orderRuleBytes} bytes`);
  return [...distinct.values()];
}

function checkText(text: string, field: string): number {
  const bytes = utf8Length(text);
  if (bytes !== undefined && bytes > 0 && bytes <= LIMITS.namespaceBytes && !hasControls(text)) return bytes;
  throw invalidArgument(`${field}: must be 1 to ${LIMITS.namespaceBytes} bytes of text without control characters`);
}

function checkTemplate(template: string, field: string): number {
  const bytes = checkText(template, field);
  const parts = template.split('/');
  if (parts.at(-1) !== '' && parts.every((part) => PARAMETER.test(part) || !/[{}*?[]/.test(part))) return bytes;
  throw invalidArgument(
    `${field}: ${excerpt(template)} is not a template such as /orders/{id}; each parameter must fill a path ` +
      'component, and wildcards and a trailing slash are not allowed',
  );
}

/** Whether two lists of rules assign the same keys. Parameter names do not matter. */
export function areSameRules(one: readonly OrderRule[] = [], other: readonly OrderRule[] = []): boolean {
  const identities = (rules: readonly OrderRule[]): string =>
    // Only tag prefixes of the same template depend on their order, which a stable sort by shape preserves.
    JSON.stringify(
      rules
        .map((rule) => [`${shapeOf(rule)}${rule.tag === undefined ? '' : TAG_MARK}`, rule.tag ?? ''] as const)
        .sort(([left], [right]) => (left === right ? 0 : left < right ? -1 : 1)),
    );
  return one === other || identities(one) === identities(other);
}

/**
 * Adds the wanted rules for templates that have no rule yet. Existing rules never change, so a caller with older
 * definitions cannot undo newer rules.
 */
export function grownRules(stored: readonly OrderRule[], wanted: readonly OrderRule[]): readonly OrderRule[] {
  const shapes = new Set(stored.map(shapeOf));
  const added = wanted.filter((rule) => !shapes.has(shapeOf(rule)));
  return added.length === 0 ? stored : [...stored, ...added];
}

/** Of two rules that apply to an event, the one with the higher rank decides. */
function rankOf(rule: OrderRule): number {
  return 2 * partsOf(rule.namespace).length + Number(rule.tag !== undefined);
}

/** Looks up rules by template. A template may have `*` in place of its parameters. */
export class RuleIndex {
  private readonly parts = new Map<OrderRule, readonly string[]>();

  constructor(rules: readonly OrderRule[]) {
    for (const rule of rules) this.parts.set(rule, partsOf(rule.namespace));
  }

  get rules(): OrderRule[] {
    return [...this.parts.keys()];
  }

  /** The rule that orders the events of a template, provided that they have its tag. */
  ruleFor(template: string): OrderRule | undefined {
    return this.covering(template).sort((one, other) => rankOf(other) - rankOf(one))[0];
  }

  /** Whether the events of a template get the keys that `rule` would give them. */
  ordersLike(rule: OrderRule | undefined, template: string): boolean {
    return orderIdentityOf(this.ruleFor(template), template) === orderIdentityOf(rule, template);
  }

  /** Adds a rule, and removes those that would take precedence for a template. */
  enforce(rule: OrderRule, template: string): void {
    for (const each of this.covering(template)) if (rankOf(each) >= rankOf(rule)) this.parts.delete(each);
    this.parts.set(rule, partsOf(rule.namespace));
  }

  private covering(template: string): OrderRule[] {
    const wanted = partsOf(template);
    const covers = (part: string, at: number): boolean => part === wanted[at] || (part === ANY && Boolean(wanted[at]));
    const found: OrderRule[] = [];
    for (const [rule, parts] of this.parts) if (parts.every(covers)) found.push(rule);
    return found;
  }
}

/** Returns the same text for rules that give the events of a template the same keys. */
export function orderIdentityOf(rule: OrderRule | undefined, template: string): string {
  const parts = partsOf(template);
  return `${parts.join('/')}${TAG_MARK}${rule?.tag ?? partsOf(rule?.namespace ?? template).length}`;
}

/** Changes as few of the stored rules as possible, so that they order some templates as `wanted` does. */
export function rulesOrdering(
  templates: readonly string[],
  stored: readonly OrderRule[],
  wanted: readonly OrderRule[],
): readonly OrderRule[] {
  const index = new RuleIndex(stored);
  const defined = new RuleIndex(wanted);
  for (const template of templates) {
    const rule = defined.ruleFor(template);
    if (!index.ordersLike(rule, template)) index.enforce(rule ?? { namespace: template }, template);
  }
  return areSameRules(index.rules, stored) ? stored : index.rules;
}

/**
 * Returns one of `keys` whose events may get a different key if the rules change from `before` to `after`. It is
 * conservative, and may return a key that is not affected.
 */
export function findRegroupedKey(
  keys: readonly string[],
  before: readonly OrderRule[] = [],
  after: readonly OrderRule[] = [],
): string | undefined {
  if (areSameRules(before, after)) return undefined;
  if ([...before, ...after].some(({ tag }) => tag !== undefined)) return keys[0];
  const old = new Set(before.map(shapeOf));
  const now = new Set(after.map(shapeOf));
  const changed = [...old, ...now]
    .filter((shape) => old.has(shape) !== now.has(shape))
    .map((shape) => shape.split('/'));
  return keys.find((key) => {
    const parts = key.split('/');
    return changed.some((template) => template.every((part, at) => part === ANY || part === (parts[at] ?? part)));
  });
}
