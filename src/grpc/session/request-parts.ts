import { type ByteBudget, type Evictable, FlotillaError } from '../../base/index.ts';
import { MESSAGE_BYTES_MAX, weightOf } from '../../grpc-transport/index.ts';

/** Collects a request that arrives in parts, under the same memory limits as an incomplete gRPC message. */
export class RequestParts implements Evictable {
  private readonly budget: ByteBudget;
  private readonly onRefused: (error: FlotillaError) => void;
  private parts: Buffer[] = [];
  private heldBytes = 0;

  constructor(budget: ByteBudget, onRefused: (error: FlotillaError) => void) {
    this.budget = budget;
    this.onRefused = onRefused;
    budget.list(this);
  }

  add(part: Buffer): void {
    if (this.heldBytes + part.byteLength > MESSAGE_BYTES_MAX) {
      this.refuse('MESSAGE_TOO_LARGE', `the message is larger than this node's limit of ${MESSAGE_BYTES_MAX} bytes`);
      return;
    }
    this.parts.push(part);
    this.heldBytes += weightOf(part);
    // If there is no room, the budget evicts incomplete requests, including this one.
    this.budget.take(weightOf(part));
  }

  /** Returns the parts, and stops counting them. */
  release(): Buffer[] {
    const { parts } = this;
    this.budget.unmarkEvictable(this);
    this.budget.release(this.heldBytes);
    this.heldBytes = 0;
    this.parts = [];
    return parts;
  }

  evict(): void {
    const why = 'the node reached its memory limit for requests and dropped this one; nothing was done: try again';
    this.refuse('TOO_MANY_REQUESTS', why);
  }

  private refuse(code: 'MESSAGE_TOO_LARGE' | 'TOO_MANY_REQUESTS', why: string): void {
    this.release();
    this.onRefused(new FlotillaError(code, why));
  }
}
