const ignore = (): undefined => undefined;

/**
 * Runs tasks one at a time, in arrival order, and never synchronously. A task's failure is reported only to its own
 * caller. The owner must limit the number of queued tasks.
 */
export class SerialQueue {
  private last: Promise<unknown> = Promise.resolve();

  /** Resolves when the tasks queued so far have finished, and never rejects. Each `run` replaces this promise. */
  get settled(): Promise<unknown> {
    return this.last;
  }

  run<Result>(task: () => Result | Promise<Result>): Promise<Result> {
    const result = this.last.then(task);
    this.last = result.catch(ignore);
    return result;
  }
}
