/** A condition variable. All waiters share one promise, which exists only while someone waits. */
export class Wakeup {
  private next: PromiseWithResolvers<void> | undefined;

  get isAwaited(): boolean {
    return this.next !== undefined;
  }

  /** Resolves at the next {@link wake}. Never rejects. */
  wait(): Promise<void> {
    this.next ??= Promise.withResolvers();
    return this.next.promise;
  }

  wake(): void {
    this.next?.resolve();
    this.next = undefined;
  }
}
