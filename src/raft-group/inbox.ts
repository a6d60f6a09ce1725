type Input = () => void;

const NOTHING: Input = () => undefined;

interface Handlers {
  /** Executes the work that results from an input. */
  readonly turn: () => void;
  /** Called once with the first error, after the inbox has closed. */
  readonly failed: (error: unknown) => void;
}

/**
 * Serializes a Raft group's inputs. Each input is immediately followed by a turn, which executes all resulting work. An
 * input that is posted during a turn runs right after it.
 */
export class Inbox {
  private readonly waiting: Input[] = [];
  private handlers: Handlers | undefined;
  private isBusy = false;

  get isOpen(): boolean {
    return this.handlers !== undefined;
  }

  /** Starts accepting inputs. */
  open(handlers: Handlers): void {
    this.handlers = handlers;
  }

  /** Stops accepting inputs and discards the queued ones. */
  close(): void {
    this.handlers = undefined;
    this.waiting.length = 0;
  }

  /**
   * Runs the input `take`, followed by a turn. Without `take`, only runs a turn. Returns false if the inbox is closed,
   * in which case the caller must fail any request that depends on the input.
   */
  post(take = NOTHING): boolean {
    if (this.handlers === undefined) return false;
    if (this.isBusy) {
      this.waiting.push(take);
      return true;
    }
    this.isBusy = true;
    try {
      for (let next: Input | undefined = take; next !== undefined; next = this.waiting.shift()) {
        next();
        this.handlers?.turn();
      }
    } catch (error) {
      this.fail(error);
    }
    this.isBusy = false;
    return true;
  }

  /** Closes the inbox and reports `error`, unless it is already closed. */
  fail(error: unknown): void {
    const { handlers } = this;
    this.close();
    handlers?.failed(error);
  }
}
