import type { Waiter } from '../../async/index.ts';
import { FlotillaError, LIMITS } from '../../base/index.ts';
import type { IndexRequest, IndexResponse } from '../base/index-transport.ts';
import type { Span } from './keys/posting.ts';
import type { LinkReader } from './links/link-reader.ts';
import { IndexView } from './query/index-view.ts';
import { IndexFault, type Purge } from './tree/folder.ts';
import type { EventIndexOptions, IndexedLog } from './upkeep/index-options.ts';
import { ACTIONS, type Action, type Caller, type IndexState, lacksIndex } from './upkeep/index-state.ts';
import { IndexNotReady } from './upkeep/index-waits.ts';
import { Indexer } from './upkeep/indexer.ts';

const BACKGROUND: Waiter = {};
const NO_WAIT: Waiter = {};
const THROTTLE_STEP_MS = 5;

/** Runs queries on the index of a stream, and decides whether they wait for its {@link Indexer} or scan the log. */
export class EventIndex {
  readonly log: IndexedLog;
  readonly links: LinkReader;
  private readonly options: EventIndexOptions;
  private readonly indexer: Indexer;

  constructor(options: EventIndexOptions) {
    this.options = options;
    this.log = options.log;
    this.indexer = new Indexer(options);
    this.links = this.indexer.status.links;
  }

  get state(): IndexState {
    return this.indexer.status.state('files');
  }

  /** What happens to a query of this caller, unless it needs a corrupt file. */
  actionFor(caller: Caller): Action {
    return ACTIONS[this.indexer.status.state('records')][caller];
  }

  get isOverloaded(): boolean {
    return this.indexer.isOverloaded;
  }

  get lagEvents(): number {
    return this.indexer.status.lagEvents;
  }

  get progress(): string {
    return this.indexer.status.progress;
  }

  isShort(span: Span): boolean {
    return this.indexer.status.isShort(span);
  }

  /** Delays one write. The delay is limited, so a stuck index cannot block writes. */
  async throttle(arrivedMs: number): Promise<void> {
    while (this.isOverloaded && this.options.clock.nowMs() - arrivedMs < LIMITS.indexThrottleMs)
      await new Promise<void>((resolve) => this.options.clock.after(THROTTLE_STEP_MS, resolve));
  }

  /** Call after records were applied or removed. */
  onTurn(): void {
    this.indexer.onTurn();
  }

  /**
   * Waits for a build, before a request has any effect or response. Returns undefined if there is none. Rejects with
   * {@link IndexNotReady} if the leader should serve the request, or if the wait would be long.
   */
  admit(waiter: Waiter, through: number = this.log.state.appliedIndex): Promise<void> | undefined {
    const target = Math.min(through, this.log.state.appliedIndex);
    const { status, waits } = this.indexer;
    // During a repair, the request might reach the corrupt file only after its first response.
    if (waits.actionFor('files', waiter) === 'forward') return waits.until('files', target, waiter);
    const wait = (): Promise<void> | undefined =>
      lacksIndex(status.state('records')) ? waits.until('records', target, waiter) : undefined;
    return this.indexer.openIfClosed()?.then(wait) ?? wait();
  }

  /**
   * Runs a lookup that has no reader's budget. If it may have to scan a long log, only a few run at once.
   */
  limitScans<Result>(lookUp: () => Promise<Result>): Promise<Result> {
    const { budget } = this.options;
    if (this.state !== 'failed') return lookUp();
    if (budget.fallbackScans >= LIMITS.indexFallbackScans) return Promise.reject(new IndexNotReady(this.progress));
    budget.fallbackScans++;
    return lookUp().finally(() => budget.fallbackScans--);
  }

  /** Like {@link query}, but never waits for a build. Use it if the log can answer cheaply too. */
  queryAvailable<Result>(
    through: number,
    run: (view: IndexView) => Result | Promise<Result>,
  ): Promise<Result | undefined> {
    return this.query(through, run, NO_WAIT);
  }

  /**
   * Runs a query once the applied records up to `through` are indexed. It runs earlier if few are missing or the index
   * cannot be written, so the caller must scan the log after `view.tail`, or the whole log if the result is undefined.
   * The query may run more than once. If `waiter` is a request, this can reject like {@link admit}.
   */
  async query<Result>(
    through: number,
    run: (view: IndexView) => Result | Promise<Result>,
    waiter: Waiter = BACKGROUND,
  ): Promise<Result | undefined> {
    const { indexer } = this;
    const { waits } = indexer;
    const target = Math.min(through, this.log.state.appliedIndex);
    for (;;) {
      indexer.markUsed();
      for (let step = indexer.stepTowards(target); step !== undefined; step = indexer.stepTowards(target)) await step;
      if (waiter !== NO_WAIT && waits.delays('records', target, waiter)) {
        indexer.startDueTasks();
        await waits.until('records', target, waiter);
        continue;
      }
      const { tree } = indexer;
      if (tree === undefined) return undefined;
      // Get the redaction before reading, because a purge can finish while unpurged runs are being read.
      const redaction = this.log.redaction();
      if (redaction instanceof Promise) {
        await redaction;
        continue;
      }
      const { version } = tree;
      try {
        const result = run(new IndexView(tree, this.log.begin, redaction));
        return result instanceof Promise ? await result : result;
      } catch (error) {
        if (error instanceof FlotillaError) throw error;
        if (tree !== indexer.tree || version !== tree.version) continue;
        if (!(error instanceof IndexFault)) throw error;
        if (error.kind === 'corrupt') indexer.fail(error);
        if (waiter === NO_WAIT) return undefined;
        if (error.kind === 'corrupt' && waits.delays('files', target, waiter))
          await waits.until('files', target, waiter);
        else if (!waits.delays('records', target, waiter)) return undefined;
      }
    }
  }

  /** Starts to open and update a closed index, so that a query that is expected soon need not wait. */
  warmUp(): void {
    void this.indexer.openIfClosed();
  }

  /**
   * Runs a synchronous query on the records that are already indexed. Returns undefined if the index is closed or a
   * read fails. The caller must then use {@link query}, which also repairs the index. This method cannot wait for
   * erasures to load, so it offers only the queries that reveal no event.
   */
  peek<Result>(run: (view: Pick<IndexView, 'tail' | 'isAbsent'>) => Result): Result | undefined {
    this.indexer.markUsed();
    try {
      return this.indexer.tree && run(new IndexView(this.indexer.tree, this.log.begin, undefined));
    } catch (error) {
      if (error instanceof IndexFault) return undefined;
      throw error;
    }
  }

  /**
   * Removes every trace of erased events, by rewriting the files that hold them. Queries continue meanwhile. Reads of
   * the log must no longer return the erased data. After a crash or a rejection with NOT_READY, call it again.
   */
  purge(purge: Purge): Promise<void> {
    return this.indexer.purge(purge);
  }

  /** Answers a peer that copies this index. */
  offer(request: IndexRequest): Promise<IndexResponse> {
    return this.indexer.offer(request);
  }

  stop(): void {
    this.indexer.stop();
  }
}
