/** A condition variable. All waiters share one promise, which exists only while someone waits. */
export class Wakeup {
  private promise: Promise<void> | undefined;
  private resolve: (() => void) | undefined;

  get isAwaited(): boolean {
    return this.promise !== undefined;
  }

  /** Resolves at the next {@link wake}. Never rejects. */
  wait(): Promise<void> {
    this.promise ??= new Promise((resolve) => {
      this.resolve = resolve;
    });
    return this.promise;
  }

  wake(): void {
    this.resolve?.();
    this.promise = undefined;
    this.resolve = undefined;
  }
}
