import { LIMITS } from '../../base/index.js';
import {
  type ConditionTerms,
  type EventId,
  isLiteralGlob,
  isSystemNamespace,
  type NewEvent,
} from '../../event/index.js';

/** Events, and what must hold for them to be appended: the client's conditions have no exclusions and no types. */
interface ConditionalCall {
  readonly events: readonly NewEvent[];
  readonly conditions: readonly ConditionTerms[];
}

/**
 * The conditions of calls that travel as one batch. A stream holds them against what stands before the batch. That is
 * the same as deciding the calls one after another, provided that no call asks about the events of an earlier one.
 *
 * The calls of a batch that was refused are sent again in other batches, while an earlier attempt may still be on its
 * way. So only calls whose own events break their conditions share a batch: once they are in, that attempt fails.
 */
export class JointConditions {
  private readonly joint: { readonly globs: string[]; readonly after: EventId | undefined }[] = [];
  private readonly appended = new Set<string>();
  /** The paths above those namespaces, each with its trailing slash. */
  private readonly appendedBelow = new Set<string>();
  private isClosed = false;

  /** Of calls that were admitted in this order; some of them may have been left out since. */
  static of(calls: readonly ConditionalCall[]): readonly ConditionTerms[] {
    const conditions = new JointConditions();
    for (const call of calls) conditions.add(call.conditions);
    return conditions.joint;
  }

  /** False where the call can't go behind those that were admitted. The first one always can. */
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

  /** Neighbours that look behind the same event become one condition. */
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
