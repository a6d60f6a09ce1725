import { LIMITS } from '../../base/index.js';
import { Allowance } from '../../rpc/index.js';

const REFUSAL = 'this node has reached its memory limit for HTTP request bodies; try again or use another node';

/**
 * What some bodies may take. A body that is needed whole gives nothing back before it has arrived, so bodies that share
 * the bytes would wait for each other: a few of them may exceed the bound until they are answered.
 */
interface Budget {
  readonly bytes: Allowance;
  readonly overdrafts: Allowance;
}

function budgetOf(bytes: number, overdrafts: number): Budget {
  return {
    bytes: new Allowance({ amount: bytes, refusal: REFUSAL }),
    overdrafts: new Allowance({ amount: overdrafts, refusal: REFUSAL }),
  };
}

/** Bounds what the bodies of all requests take. One principal has half of it at most, and one overdraft. */
export class BodyMemory {
  private readonly bytes: number;
  private readonly all: Budget;
  private readonly principals = new Map<string, Budget & { bodies: number }>();

  constructor(bytes: number = LIMITS.httpBodiesBytes) {
    this.bytes = bytes;
    this.all = budgetOf(bytes, LIMITS.httpOverdrafts);
  }

  /** `signal` ends its waiting. */
  open(principal: string, signal: AbortSignal): BodyShare {
    const own = this.principals.get(principal) ?? { ...budgetOf(this.bytes / 2, 1), bodies: 0 };
    this.principals.set(principal, own);
    own.bodies++;
    return new BodyShare([own, this.all], signal, () => {
      if (--own.bodies === 0) this.principals.delete(principal);
    });
  }
}

/** What one body holds. Its methods return a promise where it has to wait, which rejects as `Allowance.take` does. */
export class BodyShare {
  private readonly budgets: readonly Budget[];
  private readonly signal: AbortSignal;
  private readonly onClosed: () => void;
  private readonly overdrafts: Allowance[] = [];
  private heldBytes = 0;
  private isClosed = false;

  constructor(budgets: readonly Budget[], signal: AbortSignal, onClosed: () => void) {
    this.budgets = budgets;
    this.signal = signal;
    this.onClosed = onClosed;
  }

  /** Counts memory that is needed until the request is answered. */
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
  }

  release(bytes: number): void {
    if (this.isClosed) return;
    this.heldBytes -= bytes;
    for (const budget of this.budgets) budget.bytes.give(bytes);
  }

  /** Gives back all that it still holds. Called once. */
  close(): void {
    this.release(this.heldBytes);
    this.isClosed = true;
    for (const overdraft of this.overdrafts) overdraft.give(1);
    this.onClosed();
  }

  private count(bytes: number): void {
    if (this.isClosed) return;
    this.heldBytes += bytes;
    for (const budget of this.budgets) budget.bytes.takeMore(bytes);
  }

  private async overdraw(): Promise<void> {
    for (const { overdrafts } of this.budgets) {
      await overdrafts.take(1, this.signal);
      this.overdrafts.push(overdrafts);
    }
  }
}
