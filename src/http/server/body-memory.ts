import { WeightedSemaphore } from '../../async/index.ts';
import { LIMITS } from '../../base/index.ts';

const LIMIT_MESSAGE = 'this node has reached its memory limit for HTTP request bodies; try again or use another node';

/**
 * A memory budget for request bodies. A buffered body frees nothing until it is complete, so bodies that share a budget
 * could deadlock. To prevent that, a few bodies may exceed the budget until their responses are sent.
 */
interface Budget {
  readonly bytes: WeightedSemaphore;
  readonly overdrafts: WeightedSemaphore;
}

function budgetOf(bytes: number, overdrafts: number): Budget {
  return {
    bytes: new WeightedSemaphore({ amount: bytes, refusal: LIMIT_MESSAGE }),
    overdrafts: new WeightedSemaphore({ amount: overdrafts, refusal: LIMIT_MESSAGE }),
  };
}

/**
 * Limits the memory of all request bodies. One principal gets at most half of the budget, and may exceed it with only
 * one body at a time.
 */
export class BodyMemory {
  private readonly bytes: number;
  private readonly all: Budget;
  private readonly principals = new Map<string, Budget & { bodies: number }>();

  constructor(bytes: number = LIMITS.httpBodiesBytes) {
    this.bytes = bytes;
    this.all = budgetOf(bytes, LIMITS.httpOverdrafts);
  }

  /** Opens the share of one body. Aborting `signal` cancels its waits. */
  open(principal: string, signal: AbortSignal): BodyShare {
    const own = this.principals.getOrInsertComputed(principal, () => ({ ...budgetOf(this.bytes / 2, 1), bodies: 0 }));
    own.bodies++;
    return new BodyShare([own, this.all], signal, () => {
      if (--own.bodies === 0) this.principals.delete(principal);
    });
  }
}

/**
 * The memory that one body holds. Methods return a promise if the body must wait, which may reject with
 * TOO_MANY_REQUESTS or CANCELLED.
 */
export class BodyShare {
  private readonly budgets: readonly Budget[];
  private readonly signal: AbortSignal;
  private readonly onClosed: () => void;
  private readonly overdrafts: WeightedSemaphore[] = [];
  private heldBytes = 0;
  private isClosed = false;

  constructor(budgets: readonly Budget[], signal: AbortSignal, onClosed: () => void) {
    this.budgets = budgets;
    this.signal = signal;
    this.onClosed = onClosed;
  }

  /** Counts memory that is needed until the response is sent. */
  hold(bytes: number): Promise<void> | undefined {
    const isOpen = this.budgets.every((budget) => budget.bytes.isOpen);
    this.count(bytes);
    const mayGoOn = isOpen || this.overdrafts.length > 0 || this.heldBytes <= LIMITS.httpSmallBodyBytes;
    return mayGoOn ? undefined : this.overdraw();
  }

  /** Counts memory that is released while more of the body arrives. */
  async holdBriefly(bytes: number): Promise<void> {
    if (this.heldBytes + bytes > LIMITS.httpSmallBodyBytes)
      for (const budget of this.budgets) await budget.bytes.take(0, this.signal);
    this.count(bytes);
    // The body is within its budget again, and may go on for days.
    this.endOverdraft();
  }

  release(bytes: number): void {
    if (this.isClosed) return;
    this.heldBytes -= bytes;
    for (const budget of this.budgets) budget.bytes.release(bytes);
  }

  /** Releases all remaining memory. Must be called only once. */
  close(): void {
    this.release(this.heldBytes);
    this.isClosed = true;
    this.endOverdraft();
    this.onClosed();
  }

  private count(bytes: number): void {
    if (this.isClosed) return;
    this.heldBytes += bytes;
    for (const budget of this.budgets) budget.bytes.takeMore(bytes);
  }

  private endOverdraft(): void {
    for (const overdraft of this.overdrafts.splice(0)) overdraft.release(1);
  }

  private async overdraw(): Promise<void> {
    for (const { overdrafts } of this.budgets) {
      await overdrafts.take(1, this.signal);
      this.overdrafts.push(overdrafts);
    }
  }
}
