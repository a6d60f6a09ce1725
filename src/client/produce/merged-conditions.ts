import { LIMITS } from '../../base/index.js';
import {
  type ConditionTerms,
  isLiteralGlob,
  isSystemNamespace,
  type NewEvent,
  NO_TAGS,
  type QueryItem,
  selectsNamespaces,
} from '../../event/index.js';

/** A call's events and append conditions. A condition has either items or the fields of one. */
interface ConditionalCall {
  readonly events: readonly NewEvent[];
  readonly conditions: readonly ConditionTerms[];
}

/**
 * Merges the conditions of calls that share a batch. The stream checks them against the log before the batch. This is
 * equivalent to checking the calls one by one, provided that no condition matches the events of an earlier call.
 *
 * The calls of a rejected batch are resent in other batches, while an earlier attempt may still be in flight. So calls
 * share a batch only if their events violate their own conditions: once they are appended, the earlier attempt fails.
 */
export class MergedConditions {
  private readonly joint: ConditionTerms[] = [];
  private readonly appended = new Set<string>();
  /** The ancestor paths of the appended namespaces, each with a trailing slash. */
  private readonly appendedBelow = new Set<string>();
  private readonly appendedTags = new Set<string>();
  private isClosed = false;

  /** Merges the conditions of calls that were admitted in this order. Some may have been removed since. */
  static of(calls: readonly ConditionalCall[]): readonly ConditionTerms[] {
    const conditions = new MergedConditions();
    for (const call of calls) conditions.add(call.conditions);
    return conditions.joint;
  }

  /** Returns false if the call cannot share a batch with those already admitted. The first call is always admitted. */
  admit({ events, conditions }: ConditionalCall): boolean {
    if (this.isClosed || this.joint.length + conditions.length > LIMITS.appendConditions) return false;
    const items = conditions.flatMap((terms) => (terms.anyOf?.length ? terms.anyOf : terms));
    const mayShare =
      items.every(this.isIndependentItem) && events.some((event) => items.some((item) => isSurelyMatched(item, event)));
    if (!mayShare) {
      this.isClosed = true;
      return this.joint.length === 0;
    }
    this.add(conditions);
    for (const event of events) this.noteAppended(event);
    return true;
  }

  /** Merges adjacent conditions that have the same `after` id. */
  private add(conditions: readonly ConditionTerms[]): void {
    for (const terms of conditions) {
      const last = this.joint.at(-1);
      const both = last && merged(last, terms);
      if (both === undefined) this.joint.push(terms);
      else this.joint[this.joint.length - 1] = both;
    }
  }

  private noteAppended({ namespace, tags = NO_TAGS }: NewEvent): void {
    for (const tag of tags) this.appendedTags.add(tag);
    this.appended.add(namespace);
    for (let slash = namespace.indexOf('/', 1); slash !== -1; slash = namespace.indexOf('/', slash + 1))
      this.appendedBelow.add(namespace.slice(0, slash + 1));
  }

  /** Whether the item cannot match the events of any earlier call. */
  private readonly isIndependentItem = (item: QueryItem): boolean => {
    const { globs = [], subtrees = [], templates = [], tags = NO_TAGS } = item;
    if (tags.some((tag) => !this.appendedTags.has(tag))) return true;
    if (templates.length > 0 || !selectsNamespaces(item)) return false;
    const isUntouched = (root: string): boolean =>
      !isSystemNamespace(root) && !this.appended.has(root) && !this.appendedBelow.has(`${root}/`);
    return globs.every(this.isIndependent) && subtrees.every(isUntouched);
  };

  /**
   * Whether the glob is a name or a subtree that no earlier call appends to. System namespaces never qualify, because
   * the node moves an event there if it violates a schema.
   */
  private readonly isIndependent = (glob: string): boolean => {
    if (isSystemNamespace(glob)) return false;
    if (isLiteralGlob(glob)) return !this.appended.has(glob);
    const path = subtreeOf(glob);
    return path !== undefined && !this.appendedBelow.has(path);
  };
}

/** Joins two conditions that have the same `after` id, and either only globs or only subtrees. */
function merged(first: ConditionTerms, second: ConditionTerms): ConditionTerms | undefined {
  const { after } = first;
  if (after?.counter !== second.after?.counter || after?.actor !== second.after?.actor) return undefined;
  if ([first, second].some(({ types, tags, anyOf }) => types?.length || tags?.length || anyOf?.length))
    return undefined;
  const globs = [...first.globs, ...second.globs];
  const subtrees = [...(first.subtrees ?? []), ...(second.subtrees ?? [])];
  if (globs.length + subtrees.length > LIMITS.conditionGlobs) return undefined;
  if (subtrees.length === 0) return { globs, after };
  // An older node would check the globs and ignore the subtrees.
  return globs.length === 0 ? { globs, subtrees, after } : undefined;
}

/** May return false for a match that only a compiled pattern would find. */
function isSurelyMatched(item: QueryItem, { namespace, type = '', tags: eventTags = NO_TAGS }: NewEvent): boolean {
  const { globs = [], subtrees = [], types = [], tags = NO_TAGS } = item;
  if ((types.length > 0 && !types.includes(type)) || !tags.every((tag) => eventTags.includes(tag))) return false;
  if (!selectsNamespaces(item)) return namespace !== '';
  return (
    globs.some((glob) => selects(glob, namespace)) ||
    subtrees.some((root) => namespace === root || namespace.startsWith(`${root}/`))
  );
}

/** The path of a glob such as `/a/b/**`, with its trailing slash; undefined for other globs. */
function subtreeOf(glob: string): string | undefined {
  return /^[^*?[]+\/\*\*$/.test(glob) ? glob.slice(0, -2) : undefined;
}

function selects(glob: string, namespace: string): boolean {
  const path = subtreeOf(glob);
  if (path === undefined) return glob === namespace && isLiteralGlob(glob);
  // Wildcards do not match a component that starts with a dot.
  return namespace.startsWith(path) && !namespace.includes('/.', path.length - 1);
}
