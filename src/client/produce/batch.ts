import { counter, FlotillaError, LIMITS } from '../../base/index.js';
import { type ConditionTerms, isCompressed, type NewEvent, parseEventId, plainLengthOf } from '../../event/index.js';
import { compressBody, type PackedBody, packBody, type proto } from '../../wire/index.js';
import { JointConditions } from './joint-conditions.js';
import type { BatchNumber } from './producer-identity.js';
import { Receipt } from './receipt.js';

/** Stands in until the promise has handed out its own functions: one for all, for there are many calls. */
const NOT_YET = (): void => undefined;

/** A batch whose conditions are broken is cut into so many: each of 256 calls has its answer after three more tries. */
const BROKEN_PARTS = 8;

/** One `produce` or `append` that has not been answered: its events are appended together or not at all. */
export class PendingCall {
  readonly events: readonly NewEvent[];
  /** About what the events take up in an encoded batch. */
  readonly bytes: number;
  readonly deadlineMs: number;
  /** What must hold for them to be appended. */
  readonly conditions: readonly ConditionTerms[];
  readonly promise: Promise<Receipt>;
  settled = false;
  /** Undefined before it was ever to be sent. */
  batch: Batch | undefined;
  private resolvePromise: (receipt: Receipt) => void = NOT_YET;
  private rejectPromise: (error: FlotillaError) => void = NOT_YET;

  constructor(
    events: readonly NewEvent[],
    bytes: number,
    deadlineMs: number,
    conditions: readonly ConditionTerms[] = [],
  ) {
    this.events = events;
    this.bytes = bytes;
    this.deadlineMs = deadlineMs;
    this.conditions = conditions;
    this.promise = new Promise((resolve, reject) => {
      this.resolvePromise = resolve;
      this.rejectPromise = reject;
    });
  }

  /** False where the caller has had an answer before. */
  settle(answer: Receipt | FlotillaError): boolean {
    if (this.settled) return false;
    this.settled = true;
    if (answer instanceof FlotillaError) this.rejectPromise(answer);
    else this.resolvePromise(answer);
    return true;
  }
}

/** Calls that travel together: one encoded body, one outcome. */
export class Batch {
  /** Of the attempt that has no answer yet; 0: none is under way. */
  requestId = 0;
  /** When its latest attempt was sent, on the monotonic clock. */
  sentMs = 0;
  /** What became of an attempt is unknown: the events may be in the stream. */
  maybeProposed = false;
  /** It gets one when it is sent, and keeps it while it may be in the stream under it. */
  number: BatchNumber | undefined;
  /** It was sent more than once under its number. */
  wasRepeated = false;
  private calls: readonly PendingCall[];
  private packedBody: PackedBody | undefined;

  constructor(calls: readonly PendingCall[]) {
    this.calls = calls;
    for (const call of calls) call.batch = this;
  }

  get packed(): PackedBody {
    this.packedBody ??= packBody(this.events());
    return this.packedBody;
  }

  /** Compresses its body if that is worthwhile. Deduplication treats both forms as the same batch. */
  compress(): void {
    if (!isCompressed(this.packed.body)) this.packedBody = compressBody(this.packed);
  }

  /** All of its calls have some, or none has. Those of a single call keep the places by which a refusal names them. */
  get conditions(): readonly ConditionTerms[] {
    const own = this.calls[0]?.conditions ?? [];
    if (own.length === 0 || this.calls.length === 1) return own;
    return JointConditions.of(this.calls);
  }

  get lone(): boolean {
    return plainLengthOf(this.packed.body) > LIMITS.clientLoneBatchBytes;
  }

  get waitingCalls(): PendingCall[] {
    return this.calls.filter((call) => !call.settled);
  }

  get isWaitedFor(): boolean {
    return this.calls.some((call) => !call.settled);
  }

  /** Some of its callers wait, and at `nowMs` none will any more. */
  expiresBefore(nowMs: number): boolean {
    const { waitingCalls } = this;
    return waitingCalls.length > 0 && waitingCalls.every(({ deadlineMs }) => deadlineMs <= nowMs);
  }

  /**
   * Leaves out the calls that have been told that they failed. Not where an attempt may have been appended: what is
   * sent again is the very same then.
   */
  dropSettledCalls(): void {
    if (this.maybeProposed) return;
    const waiting = this.waitingCalls;
    if (waiting.length === this.calls.length) return;
    this.calls = waiting;
    this.packedBody = undefined;
  }

  /** Each call gets its own part of the receipt. Throws INTERNAL where the receipt is for something else. */
  acknowledge(receipt: proto.Receipt, onSettled: (call: PendingCall) => void): void {
    const { count } = this.packed;
    if (receipt.count !== count)
      throw new FlotillaError('INTERNAL', `a node acknowledged ${receipt.count} events of a batch of ${count}`);
    const first = parseEventId(receipt.firstId, 'receipt.first_id');
    let next: number = first.counter;
    for (const call of this.calls) {
      const firstOfCall = { counter: counter(next), actor: first.actor };
      const deadLetters = positionsWithin(receipt.deadLetters, next - first.counter, call.events.length);
      const own = new Receipt(firstOfCall, call.events.length, { ...receipt, deadLetters }, this.maybeProposed);
      if (call.settle(own)) onSettled(call);
      next += call.events.length;
    }
  }

  reject(error: FlotillaError, onSettled: (call: PendingCall) => void): void {
    for (const call of this.calls) {
      if (call.settle(error)) onSettled(call);
    }
  }

  /**
   * Its calls in several batches, or in the only one that there can be, for where one of them was refused. Where the
   * refusal names an event, such as `events[3]`, the call of that one is alone. Else it is after a few steps: each
   * halves the batch, or cuts it finer where many of its calls may be to blame.
   */
  split({ code, message }: FlotillaError): Batch[] {
    const isBroken = code === 'CONDITION_FAILED';
    const named = isBroken ? undefined : /\bevents\[(\d+)\]/.exec(message)?.[1];
    const blamed = named === undefined ? -1 : this.callOf(Number(named));
    const ends = blamed === -1 ? cutsOf(this.calls.length, isBroken ? BROKEN_PARTS : 2) : [blamed, blamed + 1];
    return [0, ...ends]
      .map((begin, part) => this.calls.slice(begin, ends[part]))
      .filter(({ length }) => length > 0)
      .map((calls) => new Batch(calls));
  }

  /** Position of the call that has an event; -1: there is no such event. */
  private callOf(position: number): number {
    let end = 0;
    return this.calls.findIndex(({ events }) => {
      end += events.length;
      return position < end;
    });
  }

  private events(): readonly NewEvent[] {
    const [first] = this.calls;
    if (this.calls.length === 1 && first !== undefined) return first.events;
    const events: NewEvent[] = [];
    for (const call of this.calls) {
      for (const event of call.events) events.push(event);
    }
    return events;
  }
}

/** Where so many things are cut into equal parts. */
function cutsOf(count: number, parts: number): number[] {
  return Array.from({ length: parts - 1 }, (_, cut) => Math.ceil(((cut + 1) * count) / parts));
}

/** Of positions in a batch those that are a call's, counted from its first event. */
function positionsWithin(positions: readonly number[], begin: number, count: number): number[] {
  if (positions.length === 0) return [];
  return positions.map((position) => position - begin).filter((position) => position >= 0 && position < count);
}
