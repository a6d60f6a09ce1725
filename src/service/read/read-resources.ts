import { FlotillaError, LIMITS } from '../../base/index.js';
import { TimeSlicer, type TimeSlices } from '../../stream/index.js';
import type { ScanResult, ScanTask } from '../../wire/index.js';

const clock = {
  nowMs: () => performance.now(),
  soon: (run: () => void) => setImmediate(run),
};

/** What many share, such as memory: each takes what it needs, and gives it back. */
export interface Allowance {
  /**
   * Undefined where it was there at once. Rejects with TOO_MANY_REQUESTS where it is waited for in vain, and with
   * CANCELLED when `signal` is aborted first.
   */
  take(amount: number, signal?: AbortSignal): Promise<void> | undefined;
  /** It turned out to be so much more. */
  takeMore(amount: number): void;
  give(amount: number): void;
}

/** `refusal`: what those are told that waited in vain. */
export type NewAllowance = (options: { readonly amount: number; readonly refusal: string }) => Allowance;

/** Worker threads that filter and encode events. */
export interface ScanThreads {
  /** Whether a scan would be accepted now. Repeated requests start the threads. */
  requestScan(): boolean;
  /** Takes over the task's input. Resolves with undefined if the caller must do the work itself. */
  scan(task: ScanTask): Promise<ScanResult | undefined>;
}

/** What all readers of a node share: its time, and the memory for what they go through. */
export class ReadResources {
  readonly turns = new TimeSlicer(clock);
  /** Bytes of log records. */
  readonly records: Allowance;
  /** Lists of namespaces and traces that are being made. */
  readonly lists: Allowance;
  readonly threads: ScanThreads | undefined;
  private open = 0;

  constructor(newAllowance: NewAllowance, threads?: ScanThreads) {
    this.threads = threads;
    this.records = newAllowance({
      amount: LIMITS.readRecordsBytes,
      refusal: 'this node has reached its memory limit for reads; try again or use another node',
    });
    this.lists = newAllowance({
      amount: LIMITS.namespaceLists,
      refusal:
        `this node has reached its limit of ${LIMITS.namespaceLists} concurrent listings ` +
        'and traces; try again or use another node',
    });
  }

  /** Runs one read, unless there are too many. */
  async admit<Result>(read: () => Promise<Result>): Promise<Result> {
    this.enter();
    try {
      return await read();
    } finally {
      this.leave();
    }
  }

  /** One read more, until it leaves. Throws TOO_MANY_REQUESTS where there are too many. */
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

/** One reader, and what it takes of the node: its work ends where `signal` is aborted. */
export class Reader implements TimeSlices {
  readonly signal: AbortSignal;
  private readonly reading: ReadResources;
  /** Its part of the memory for records. */
  private heldBytes = 0;
  private mayReserve = false;

  constructor(reading: ReadResources, signal: AbortSignal) {
    this.reading = reading;
    this.signal = signal;
  }

  get threads(): ScanThreads | undefined {
    return this.reading.threads;
  }

  get isDue(): boolean {
    return this.reading.turns.isDue;
  }

  async next(): Promise<void> {
    await this.reading.turns.next();
    this.requireThere();
  }

  requireThere(): void {
    if (this.signal.aborted) throw new FlotillaError('CANCELLED', 'the reader disconnected');
  }

  /** Runs one read of records with as much memory as it may need; {@link hold} reports how much it used. */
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

  /** Takes the memory for one read of records, once per step. Returns a promise if it must wait. */
  reserve(): Promise<void> | undefined {
    if (!this.mayReserve) return undefined;
    this.mayReserve = false;
    const taken = (): undefined => {
      this.heldBytes += LIMITS.readReservationBytes;
    };
    return this.reading.records.take(LIMITS.readReservationBytes, this.signal)?.then(taken) ?? taken();
  }

  /** Runs a listing of namespaces. A node runs only a few at a time. */
  async withListing(list: () => Promise<void>): Promise<void> {
    await this.reading.lists.take(1, this.signal);
    try {
      await list();
    } finally {
      this.reading.lists.give(1);
    }
  }

  /** The records turned out to be so large. */
  hold(bytes: number): void {
    if (bytes > this.heldBytes) this.reading.records.takeMore(bytes - this.heldBytes);
    else if (bytes < this.heldBytes) this.reading.records.give(this.heldBytes - bytes);
    this.heldBytes = bytes;
  }
}
