import { LIMITS } from '../../base/index.js';
import {
  type ConditionTerms,
  type EventId,
  isLiteralGlob,
  isSystemNamespace,
  type NewEvent,
} from '../../event/index.js';

/** A call's events and append conditions. The client's conditions never use exclusions or event types. */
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
  private readonly joint: { readonly globs: string[]; readonly after: EventId | undefined }[] = [];
  private readonly appended = new Set<string>();
  /** The ancestor paths of the appended namespaces, each with a trailing slash. */
  private readonly appendedBelow = new Set<string>();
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
    const areIndependent = conditions.every(({ globs }) => globs.every(this.isIndependent));
    const mayShare =
      areIndependent &&
      events.some(({ namespace }) => conditions.some(({ globs }) => globs.some((glob) => selects(glob, namespace))));
    if (!mayShare) {
      this.isClosed = true;
      return this.joint.length === 0;
    }
    this.add(conditions);
    for (const { namespace } of events) this.noteAppended(namespace);
    return true;
  }

  /** Merges adjacent conditions that have the same `after` id. */
  private add(conditions: readonly ConditionTerms[]): void {
    for (const { globs, after } of conditions) {
      const last = this.joint.at(-1);
      const fits = last !== undefined && last.globs.length + globs.length <= LIMITS.conditionGlobs;
      if (fits && last.after?.counter === after?.counter && last.after?.actor === after?.actor)
        last.globs.push(...globs);
      else this.joint.push({ globs: [...globs], after });
    }
  }

  private noteAppended(namespace: string): void {
    this.appended.add(namespace);
    for (let slash = namespace.indexOf('/', 1); slash !== -1; slash = namespace.indexOf('/', slash + 1))
      this.appendedBelow.add(namespace.slice(0, slash + 1));
  }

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

/** The path of a glob such as `/a/b/**`, with its trailing slash; undefined for other globs. */
function subtreeOf(glob: string): string | undefined {
  return /^[^*?[]+\/\*\*$/.test(glob) ? glob.slice(0, -2) : undefined;
}

function selects(glob: string, namespace: string): boolean {
  const path = subtreeOf(glob);
  if (path === undefined) return glob === namespace;
  // Wildcards do not match a component that starts with a dot.
  return namespace.startsWith(path) && !namespace.includes('/.', path.length - 1);
}
