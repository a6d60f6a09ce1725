import type { ErasureSelector, Filter } from '../../codecs/index.ts';
import { type Event, formatEventId } from '../../event/index.ts';
import { isTaskNamespace, parentOf, runNamespace, TASKS_ROOT, withDueCopies } from '../../tasks/index.ts';
import { copiedEvent, ErasureMatcher } from './matcher.ts';

export const TASK_EVENTS: Filter = { namespaces: { prefixes: withDueCopies([TASKS_ROOT]), matches: isTaskNamespace } };

/** The namespace of the run of one of the {@link TASK_EVENTS}. A due copy and a start without an id are outside it. */
export function runOf(stored: Event): string {
  const { namespace, id } = copiedEvent(stored) ?? stored;
  return namespace.lastIndexOf('/') === TASKS_ROOT.length ? `${namespace}/${formatEventId(id)}` : namespace;
}

/**
 * A run of a task keeps writing until its erasure is applied, and its writes repeat its input and results. This selects
 * those that were appended after the erasure began. Runs that started since are left whole, or a busy task could keep
 * the erasure from ending.
 */
export class RunWrites {
  private readonly matcher: ErasureMatcher;
  /** The namespaces of the runs that have started since the erasure began. */
  private readonly started = new Set<string>();

  constructor(selector: ErasureSelector) {
    this.matcher = new ErasureMatcher(selector, Number.POSITIVE_INFINITY);
  }

  /** Pass every later event of {@link TASK_EVENTS}, in log order. */
  selects(stored: Event): boolean {
    const event = copiedEvent(stored) ?? stored;
    const run = runOf(stored);
    if (stored.type === 'start' && event === stored && !this.hasEarlierParent(stored)) this.started.add(run);
    // A selector that leaves a run's start does not end the run.
    return !this.started.has(run) && this.matcher.selects(event) && this.matcher.selects({ ...event, type: 'start' });
  }

  private hasEarlierParent({ metadata }: Event): boolean {
    const parent = parentOf(metadata);
    return parent !== undefined && !this.started.has(runNamespace(parent));
  }
}
