import { TimeSlicer, type TimeSlices, WeightedSemaphore } from '../../async/index.ts';
import { type Caller, FlotillaError, LIMITS } from '../../base/index.ts';
import { plainSizeOf, type ScanResult, type ScanTask } from '../../codecs/index.ts';
import type { CopiedMatches, LogMatches } from '../../stream/index.ts';
import { CallerShares } from '../context/caller-shares.ts';

/** Worker threads that filter and encode events. */
export interface ScanThreads {
  /** Whether a scan would be accepted now. Repeated requests start the threads. */
  requestScan(): boolean;
  /** Takes ownership of the task's input. Resolves with undefined if the caller must do the work itself. */
  scan(task: ScanTask): Promise<ScanResult | undefined>;
}

/** A command takes several event loop iterations, and scans prolong each by this time. */
const SCAN_ITERATION_MS = 4;
/** A read becomes a scan after this many reservations. */
const SHORT_RESERVATIONS = 4;
/** After this many time slices, a read that reserves nothing also shares the scans' CPU time. */
const SHORT_SLICES = 16;
/** If this many scans wait for memory, further ones first free what they keep between steps. */
const CROWDED_SCANS = 8;

/**
 * The resources that all reads on a node share: CPU time slices, memory and worker threads. Scans take turns in
 * separate queues, so their number does not affect short reads, such as the load of a command.
 */
export class ReadResources {
  readonly slices = new TimeSlicer();
  readonly scanSlices = new TimeSlicer(undefined, SCAN_ITERATION_MS);
  /** A scan takes from this before `records`. It has no timeout, which would discard the work done so far. */
  readonly scanRecords = new WeightedSemaphore({
    amount: LIMITS.scanRecordsBytes,
    refusal: 'too many scans are queued on this node; try again or use another node',
    timesOut: false,
  });
  /** The memory budget for log records, in bytes. */
  readonly records: WeightedSemaphore;
  /** Slots for computing a page of a namespace listing or a trace. */
  readonly lists: WeightedSemaphore;
  readonly threads: ScanThreads | undefined;
  /** The number of reads since the node started. */
  startedReads = 0;
  /** See {@link Reader.workAhead}. */
  hasReadAhead = false;
  private readonly open = new CallerShares();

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
  async admit<Result>(read: () => Promise<Result>, caller?: Caller): Promise<Result> {
    this.enter(caller);
    try {
      return await read();
    } finally {
      this.leave(caller);
    }
  }

  /** Counts a read as open until {@link leave}. Throws TOO_MANY_REQUESTS at the limit. */
  enter(caller?: Caller): void {
    if (!this.open.admits(caller, 1, LIMITS.openReads)) {
      throw new FlotillaError(
        'TOO_MANY_REQUESTS',
        `this node has reached its limit of ${LIMITS.openReads} open reads; close some or use another node`,
      );
    }
    this.open.add(caller, 1);
    this.startedReads++;
  }

  leave(caller?: Caller): void {
    this.open.add(caller, -1);
  }
}

/** Tracks the node resources that one read uses. The read is cancelled when `signal` is aborted. */
export class Reader implements TimeSlices {
  readonly signal: AbortSignal;
  patience: TimeSlices['patience'] = 'briefly';
  maxWaitMs: number | undefined;
  private readonly readResources: ReadResources;
  /** This reader's share of the memory budget for records. */
  private heldBytes = 0;
  private mayReserve = false;
  /** The part of `heldBytes` that also counts against the scans' budget: all of it or none. */
  private scanBytes = 0;
  private reservations = 0;
  private usedSlices = 0;

  constructor(readResources: ReadResources, signal: AbortSignal) {
    this.readResources = readResources;
    this.signal = signal;
  }

  get threads(): ScanThreads | undefined {
    return this.readResources.threads;
  }

  private get isScan(): boolean {
    return this.reservations >= SHORT_RESERVATIONS;
  }

  private get slices(): TimeSlicer {
    const isLong = this.isScan || this.heldBytes > 0 || this.usedSlices > SHORT_SLICES;
    return isLong ? this.readResources.scanSlices : this.readResources.slices;
  }

  /** Whether the next step will wait behind many others. */
  get isCrowded(): boolean {
    const { scanRecords, records } = this.readResources;
    return (this.isScan ? scanRecords : records).waiters >= CROWDED_SCANS;
  }

  /** Declares that the read will pass over much of the log. Otherwise it becomes a scan by doing so. */
  expectScan(): void {
    this.reservations = SHORT_RESERVATIONS;
  }

  /** Declares that a tail has reached the end of the log, so that it counts as a short read again. */
  caughtUp(): void {
    this.reservations = 0;
    this.usedSlices = 0;
  }

  get isDue(): boolean {
    return this.slices.isDue;
  }

  async next(): Promise<void> {
    this.usedSlices++;
    await this.slices.next();
    this.requireConnected();
  }

  /**
   * Calls `confirm`, unless another read already works ahead of its confirmation. One is enough to use the idle time,
   * and more would hold memory while no majority responds.
   */
  workAhead(confirm: () => Promise<void>): Promise<void> | undefined {
    const { readResources } = this;
    if (readResources.hasReadAhead) return undefined;
    readResources.hasReadAhead = true;
    return confirm().finally(() => {
      readResources.hasReadAhead = false;
    });
  }

  requireConnected(): void {
    if (this.signal.aborted) throw new FlotillaError('CANCELLED', 'the reader disconnected');
  }

  /** Runs a read of records with a worst-case memory reservation. {@link hold} reports the actual usage. */
  withRecords<Result>(read: () => Promise<Result>): Promise<Result> {
    return this.step(() => this.reserve()?.then(read) ?? read());
  }

  /** Runs a read that is usually small, and that calls {@link reserve} if it is not. */
  async step<Result>(read: () => Promise<Result>): Promise<Result> {
    this.mayReserve = true;
    try {
      if (this.isScan) await this.reserve();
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
    const { isScan } = this;
    this.reservations++;
    if (!isScan) return this.reserveRecords();
    const admitted = (): Promise<void> | undefined => {
      this.scanBytes += LIMITS.readReservationBytes;
      return this.reserveRecords();
    };
    return this.readResources.scanRecords.take(LIMITS.readReservationBytes, this.signal)?.then(admitted) ?? admitted();
  }

  private reserveRecords(): Promise<void> | undefined {
    const taken = (): undefined => {
      this.heldBytes += LIMITS.readReservationBytes;
    };
    return this.readResources.records.take(LIMITS.readReservationBytes, this.signal)?.then(taken) ?? taken();
  }

  unreserve(): void {
    this.mayReserve ||= this.heldBytes > 0;
    this.hold(0);
  }

  /** Runs a step of a listing or a trace. A node runs only a few at a time, so it must not wait for a client. */
  async withListing<Result>(list: () => Promise<Result>): Promise<Result> {
    await this.readResources.lists.take(1, this.signal);
    try {
      return await list();
    } finally {
      this.readResources.lists.release(1);
    }
  }

  /** Computes each page {@link withListing}, and holds no slot in between. */
  async *pageByPage<Page>(pages: AsyncGenerator<Page, void, undefined>): AsyncGenerator<Page, void, undefined> {
    try {
      for (;;) {
        const next = await this.withListing(() => pages.next());
        if (next.done === true) return;
        yield next.value;
      }
    } finally {
      await pages.return();
    }
  }

  /** Adjusts the reservation to the actual size of the records. */
  hold(bytes: number): void {
    resize(this.readResources.records, this.heldBytes, bytes);
    this.heldBytes = bytes;
    if (this.scanBytes === 0) return;
    resize(this.readResources.scanRecords, this.scanBytes, bytes);
    this.scanBytes = bytes;
  }
}

function resize(budget: WeightedSemaphore, from: number, to: number): void {
  if (to > from) budget.takeMore(to - from);
  else if (to < from) budget.release(from - to);
}

/** The memory that the result of a step takes. */
export function memoryOf(found: LogMatches | CopiedMatches): number {
  if (found.kind === 'rows') return found.bytes + found.rows.length * LIMITS.parsedOverheadBytes;
  if (found.kind === 'events') return found.bytes + found.events.length * LIMITS.parsedOverheadBytes;
  return found.records.reduce((sum, record) => sum + plainSizeOf(record) + LIMITS.parsedOverheadBytes, 0);
}
