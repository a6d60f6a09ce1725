/** Checks the guarantees that span a parent and its children. A violation goes into the parent's history. */
import type { History } from './model-history.ts';

interface Child {
  readonly parent: History;
  /** The parent's restarts when it started the child. */
  readonly restarts: number;
}

export class Families {
  reopenings = 0;
  private readonly histories: ReadonlyMap<string, History>;
  private readonly maxAgeMs: number;
  private readonly children = new Map<string, Child>();
  /** Each child's label, with the restarts of its parent. */
  private readonly started = new Set<string>();

  constructor(histories: ReadonlyMap<string, History>, maxAgeMs: number) {
    this.histories = histories;
    this.maxAgeMs = maxAgeMs;
  }

  /** The history of the event's run must have the event already. */
  add(event): void {
    const { namespace, type, metadata } = event;
    if (type === 'start' && metadata.has('task-parent')) this.addStart(event);
    else if (this.children.has(namespace)) this.addToChild(event, this.children.get(namespace));
    else this.addToParent(event, this.histories.get(namespace));
  }

  /** A child's history rules out repeats within that run, so only a second run could repeat its steps. */
  private addStart(event): void {
    const { task, id } = JSON.parse(event.metadata.get('task-parent'));
    const parent = this.histories.get(`/_tasks/${task}/${id}`);
    // An erasure can take the parent's events before the model has seen them.
    if (parent === undefined) return;
    const { label } = event.json();
    const name = `${label} ${parent.restarts}`;
    if (this.started.has(name)) parent.violations.push(`start ${event.id} repeats the child ${label}`);
    this.started.add(name);
    this.children.set(event.namespace, { parent, restarts: parent.restarts });
  }

  private addToChild(event, { parent, restarts }: Child): void {
    const { id, namespace, type, parentId } = event;
    const report = (what: string) => parent.violations.push(`${type} ${id} of ${namespace} ${what}`);
    const isAbandoned = parent.state === 'ended' || restarts < parent.restarts;
    if (type === 'cancel' && !isAbandoned) report('cancels the child of an open run');
    if (type !== 'wait' || parentId !== undefined) return;
    this.reopenings++;
    if (isAbandoned) report('reopens a child that no run waits for');
    if (event.json().restarts !== undefined) report('restarts a child');
  }

  private addToParent(event, parent: History): void {
    const { id, type } = event;
    const report = (what: string) => parent.violations.push(`${type} ${id} ${what}`);
    if (type === 'child' && event.json().error?.code === 'NOT_FOUND') {
      const child = this.histories.get(`/_tasks/part/${event.json().id}`);
      const hasExpired = child?.state === 'ended' && event.timestamp.getTime() - child.changedMs >= this.maxAgeMs;
      if (!hasExpired) report('misses a child that has not expired');
    }
    if (type !== 'step' && type !== 'began') return;
    const { steps = [] } = event.json().record ?? event.json();
    for (const { name, order, children } of steps) {
      if (order === undefined || children === undefined) continue;
      for (const index of children.results.keys()) {
        const child = this.histories.get(`/_tasks/${children.task}/${children.key}.0.${index}`);
        if (child?.state !== 'ended' && child?.state !== 'cancelled') report(`ends ${name} before its child ${index}`);
      }
    }
  }
}
