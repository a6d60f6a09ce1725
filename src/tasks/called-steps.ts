/** The steps that one call of a handler has asked for, by their state. */
import type { CallResult, StepRequest } from './machine-terms.ts';
import type { StepRecord } from './record.ts';

/**
 * - `new`: the machine has not looked at it yet.
 * - `ready`: its function must be called.
 * - `running`: its function has been called.
 * - `returned`: its function has returned or thrown, and that is not stored yet.
 * - `delegating`: its children must be started, reopened or checked.
 * - `idle`: it waits for a time, a signal or its children, and needs no worker meanwhile.
 * - `ended`: its outcome is stored.
 * - `resolved`: the handler has that outcome.
 */
export type StepState = 'new' | 'ready' | 'running' | 'returned' | 'delegating' | 'idle' | 'ended' | 'resolved';

export interface CalledStep {
  readonly name: string;
  readonly request: StepRequest;
  /** Only {@link CalledSteps} changes it. */
  state: StepState;
  /** Whether the handler has awaited its promise, or attached a callback. */
  isAwaited: boolean;
  /** By the worker's clock: when a `running` step was called, or a `returned` one has returned. */
  sinceMs: number;
  /** The result of a `returned` step. */
  result?: CallResult | undefined;
  /** The key of the signal that an `idle` wait can take. */
  signalKey?: string | true | undefined;
  /** How far this worker has come with the children: `unsure` if any of them may owe a report. */
  children?: 'reopened' | 'unsure' | 'checked' | undefined;
}

export class CalledSteps {
  private readonly byName = new Map<string, CalledStep>();
  private readonly byState = new Map<StepState, Set<CalledStep>>();
  /** The orders of all steps that the record has as ended, ascending. Those before `next` have had their turn. */
  private readonly orders: number[];
  private next = 0;
  /** The `ended` steps that wait for their turn, by order. */
  private readonly queued = new Map<number, CalledStep>();
  /** The `ended` steps that the handler called after their turn. */
  private readonly late: CalledStep[] = [];
  /** The recorded steps that the handler has not called, unless their turn was skipped. */
  private readonly uncalled: Map<string, StepRecord>;
  private readonly recordedByOrder: Map<number | undefined, StepRecord>;

  constructor(recorded: readonly StepRecord[]) {
    this.orders = recorded.flatMap(({ order }) => order ?? []).sort((one, other) => one - other);
    this.uncalled = new Map(recorded.map((step) => [step.name, step]));
    this.recordedByOrder = new Map(recorded.map((step) => [step.order, step]));
  }

  /** A recorded step that the handler may be about to call, while it has called others that could go on without it. */
  get missing(): StepRecord | undefined {
    return this.in('new').size + this.in('ended').size > 0 ? this.uncalled.values().next().value : undefined;
  }

  /** Whether the handler has yet to call a recorded step, or to get its outcome. */
  get isBehindRecord(): boolean {
    return this.uncalled.size + this.in('ended').size > 0;
  }

  /** Takes the steps that the handler has not called so far for removed. */
  forgetUncalled(): void {
    this.uncalled.clear();
  }

  get lastOrder(): number {
    return this.orders.at(-1) ?? 0;
  }

  get(name: string): CalledStep | undefined {
    return this.byName.get(name);
  }

  all(): IteratorObject<CalledStep> {
    return this.byName.values();
  }

  /** The steps in a state, in the order in which they reached it. */
  in(state: StepState): ReadonlySet<CalledStep> {
    return this.setOf(state);
  }

  first(state: StepState): CalledStep | undefined {
    return this.in(state).values().next().value;
  }

  add(name: string, request: StepRequest): CalledStep {
    const step: CalledStep = { name, request, state: 'new', isAwaited: false, sinceMs: 0 };
    this.byName.set(name, step);
    this.uncalled.delete(name);
    this.setOf('new').add(step);
    return step;
  }

  move(step: CalledStep, state: StepState): void {
    this.setOf(step.state).delete(step);
    step.state = state;
    this.setOf(state).add(step);
  }

  /** Steps that end in this worker must be passed in ascending order. */
  end(step: CalledStep, order: number): void {
    this.move(step, 'ended');
    if (order > this.lastOrder) this.orders.push(order);
    if (order < (this.orders[this.next] ?? Number.POSITIVE_INFINITY)) this.late.push(step);
    else this.queued.set(order, step);
  }

  /**
   * Returns the ended step that the handler gets next. That is the one that ended first, so that a race keeps its
   * winner. If the handler has not called it yet, it may be about to, or a deployment may have removed it. Its turn is
   * therefore skipped only once the handler awaits a later one that did not run beside it.
   */
  resolveNext(): CalledStep | undefined {
    const step = this.late.shift() ?? this.takeQueued();
    if (step !== undefined) this.move(step, 'resolved');
    return step;
  }

  private takeQueued(): CalledStep | undefined {
    const { orders, queued } = this;
    while (!queued.has(orders[this.next] ?? 0)) {
      const [awaited] = queued.entries().find(([, { isAwaited }]) => isAwaited) ?? [];
      if (awaited === undefined) return undefined;
      const { name = '', endedMs = 0 } = this.recordedByOrder.get(orders[this.next]) ?? {};
      const { startedMs = Number.POSITIVE_INFINITY } = this.recordedByOrder.get(awaited) ?? {};
      if (this.uncalled.has(name) && startedMs <= endedMs) return undefined;
      this.uncalled.delete(name);
      this.next++;
    }
    const order = orders[this.next++] ?? 0;
    const step = queued.get(order);
    queued.delete(order);
    return step;
  }

  private setOf(state: StepState): Set<CalledStep> {
    return this.byState.getOrInsertComputed(state, () => new Set());
  }
}
