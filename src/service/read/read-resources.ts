import { TimeSlicer, type TimeSlices, WeightedSemaphore } from '../../async/index.js';
import { FlotillaError, LIMITS } from '../../base/index.js';
import type { ScanResult, ScanTask } from '../../wire/index.js';

/** Worker threads that filter and encode events. */
export interface ScanThreads {
  /** Whether a scan would be accepted now. Repeated requests start the threads. */
  requestScan(): boolean;
  /** Takes ownership of the task's input. Resolves with undefined if the caller must do the work itself. */
  scan(task: ScanTask): Promise<ScanResult | undefined>;
}

/** The resources that all reads on a node share: CPU time slices, memory and worker threads. */
export class ReadResources {
  readonly slices = new TimeSlicer();
  /** The memory budget for log records, in bytes. */
  readonly records: WeightedSemaphore;
  /** Slots for concurrent namespace listings and traces. */
  readonly lists: WeightedSemaphore;
  readonly threads: ScanThreads | undefined;
  /** @internal The short reads that are waiting for a majority to confirm their end. */
  confirming = 0;
  private open = 0;

  constructor(threads?: ScanThreads) {
    this.threads = threads;
    this.records = new WeightedSemaphore({
      amount: LIMITS.readRecordsBytes,
      refusal: 'this node has reached its memory limit for reads; try again or use another node',
    });
    this.lists = new WeightedSemaphore({
      amount: LIMITS.namespaceLists,
      refusal:
        `this node has reached its limit of ${LIMITS.namespaceLists} concurrent listings ` +
        'and traces; try again or use another node',
    });
  }

  /** Runs a read, subject to the limit on open reads. */
  async admit<Result>(read: () => Promise<Result>): Promise<Result> {
    this.enter();
    try {
      return await read();
    } finally {
      this.leave();
    }
  }

  /** Counts a read as open until {@link leave}. Throws TOO_MANY_REQUESTS at the limit. */
  enter(): void {
    if (this.open >= LIMITS.openReads) {
      throw new FlotillaError(
        'TOO_MANY_REQUESTS',
        `this node has reached its limit of ${LIMITS.openReads} open reads; close some or use another node`,
      );
    }
    this.open++;
  }

  leave(): void {
    this.open--;
  }
}

/** Tracks the node resources that one read uses. The read is cancelled when `signal` is aborted. */
export class Reader implements TimeSlices {
  readonly signal: AbortSignal;
  /** @internal */
  patience: TimeSlices['patience'] = 'briefly';
  private readonly readResources: ReadResources;
  /** This reader's share of the memory budget for records. */
  private heldBytes = 0;
  private mayReserve = false;

  constructor(readResources: ReadResources, signal: AbortSignal) {
    this.readResources = readResources;
    this.signal = signal;
  }

  get threads(): ScanThreads | undefined {
    return this.readResources.threads;
  }

  get isDue(): boolean {
    return this.readResources.slices.isDue;
  }

  async next(): Promise<void> {
    await this.readResources.slices.next();
    this.requireConnected();
  }

  requireConnected(): void {
    if (this.signal.aborted) throw new FlotillaError('CANCELLED', 'the reader disconnected');
  }

  /**
   * Waits for a majority to confirm a read. If no other read is waiting, the node probably has nothing else to do, and
   * `onIdle` runs once the request to the other nodes has been sent.
   */
  async confirm<End>(confirming: Promise<End>, onIdle: () => void): Promise<End> {
    const idle = this.readResources.confirming++ === 0 ? setImmediate(onIdle) : undefined;
    try {
      return await confirming;
    } finally {
      this.readResources.confirming--;
      clearImmediate(idle);
    }
  }

  /** Runs a read of records with a worst-case memory reservation. {@link hold} reports the actual usage. */
  withRecords<Result>(read: () => Promise<Result>): Promise<Result> {
    return this.step(() => this.reserve()?.then(read) ?? read());
  }

  /** Runs a read that is usually small, and that calls {@link reserve} if it is not. */
  async step<Result>(read: () => Promise<Result>): Promise<Result> {
    this.mayReserve = true;
    try {
      return await read();
    } finally {
      this.mayReserve = false;
      this.hold(0);
    }
  }

  /** Reserves memory for one read of records, at most once per step. Returns a promise if it must wait. */
  reserve(): Promise<void> | undefined {
    if (!this.mayReserve) return undefined;
    this.mayReserve = false;
    const taken = (): undefined => {
      this.heldBytes += LIMITS.readReservationBytes;
    };
    return this.readResources.records.take(LIMITS.readReservationBytes, this.signal)?.then(taken) ?? taken();
  }

  /** Runs a listing of namespaces. A node runs only a few at a time. */
  async withListing(list: () => Promise<void>): Promise<void> {
    await this.readResources.lists.take(1, this.signal);
    try {
      await list();
    } finally {
      this.readResources.lists.release(1);
    }
  }

  /** Adjusts the reservation to the actual size of the records. */
  hold(bytes: number): void {
    if (bytes > this.heldBytes) this.readResources.records.takeMore(bytes - this.heldBytes);
    else if (bytes < this.heldBytes) this.readResources.records.release(this.heldBytes - bytes);
    this.heldBytes = bytes;
  }
}
