import { Wakeup } from '../../async/index.ts';
import type { Evictable, HandlePool } from './handle-pool.ts';

export interface HandleOptions<Resource> {
  /** Without a pool, the resource stays open until it is closed explicitly. */
  readonly pool: HandlePool | undefined;
  readonly open: () => Promise<Resource>;
  readonly close: (resource: Resource, isIdle: boolean) => Promise<void>;
  /** Called if the pool fails to close the resource. */
  readonly onFailure: (error: unknown) => void;
}

/** A resource that opens on demand, and that its pool may close whenever it is not in use. */
export class PooledHandle<Resource> implements Evictable {
  private readonly options: HandleOptions<Resource>;
  private users = 0;
  private opened: Promise<Resource> | undefined;
  /** The value of `opened`, once it has resolved. */
  private ready: { readonly resource: Resource } | undefined;
  private closing: Promise<void> = Promise.resolve();
  private readonly idle = new Wakeup();

  constructor(options: HandleOptions<Resource>) {
    this.options = options;
  }

  get inUse(): boolean {
    return this.users > 0;
  }

  get isOpen(): boolean {
    return this.opened !== undefined;
  }

  async use<Result>(action: (resource: Resource) => Promise<Result>): Promise<Result> {
    this.users++;
    try {
      this.opened ??= this.open();
      this.ready ??= { resource: await this.opened };
      return await action(this.ready.resource);
    } finally {
      this.users--;
      if (this.users === 0) this.idle.wake();
      this.touch();
    }
  }

  /** Marks the resource as recently used, so that the pool closes it later. */
  touch(): void {
    if (this.isOpen) this.options.pool?.touch(this);
  }

  evict(isIdle: boolean): Promise<void> {
    return this.close(isIdle).catch(this.options.onFailure);
  }

  /** Waits for current users. A later use opens the resource again. */
  async close(isIdle = false): Promise<void> {
    while (this.users > 0) await this.idle.wait();
    const { opened } = this;
    const { pool, close } = this.options;
    pool?.forget(this);
    if (opened !== undefined) {
      this.opened = undefined;
      this.ready = undefined;
      this.closing = opened.then((resource) => close(resource, isIdle)).finally(() => pool?.release());
    }
    await this.closing;
  }

  private async open(): Promise<Resource> {
    const { pool, open } = this.options;
    await Promise.allSettled([this.closing]);
    await pool?.acquire();
    try {
      // A resource that failed to close is never opened again.
      await this.closing;
      return await open();
    } catch (error) {
      this.opened = undefined;
      pool?.release();
      throw error;
    }
  }
}
