import { LIMITS } from '../../../base/index.js';
import type { ResponseStream } from '../../../rpc/index.js';

/** How long a non-urgent response waits for other responses to share its message. */
const LINGER_MS = 5;

/** Packs the responses of one event loop iteration into as few messages as possible, in order, with flow control. */
export class ResponseQueue<Answer> {
  private readonly stream: ResponseStream<{ answers: Answer[] }>;
  private readonly sizeOf: (answer: Answer) => number;
  private readonly answers: Answer[] = [];
  private bytes = 0;
  /** Pending while the connection accepts no more messages. */
  blocked: Promise<void> | undefined;
  private immediate: NodeJS.Immediate | undefined;
  private linger: NodeJS.Timeout | undefined;
  private isClosed = false;
  private readonly onBroken: (error: unknown) => void;

  constructor(
    stream: ResponseStream<{ answers: Answer[] }>,
    sizeOf: (answer: Answer) => number,
    onBroken: (error: unknown) => void,
  ) {
    this.sizeOf = sizeOf;
    this.stream = stream;
    this.onBroken = onBroken;
  }

  get length(): number {
    return this.answers.length;
  }

  /** Returns a promise if a response added now would have to be buffered. */
  whenOpen(): Promise<void> | undefined {
    return this.blocked ?? this.stream.whenOpen();
  }

  /** Returns a promise, which never rejects, if the caller must wait before it adds more. */
  add(answer: Answer, isUrgent = true): Promise<void> | undefined {
    if (this.isClosed) return undefined;
    this.answers.push(answer);
    this.bytes += this.sizeOf(answer);
    if (this.bytes >= LIMITS.readResponseBytes) this.flush();
    else if (isUrgent) this.immediate ??= setImmediate(() => this.flush());
    else this.linger ??= setTimeout(() => this.flush(), LINGER_MS);
    return this.blocked;
  }

  /** Sends the queued responses, and drops all later ones. */
  async end(): Promise<void> {
    this.isClosed = true;
    this.flush();
    await this.blocked;
  }

  /** Drops the queued responses and all later ones. */
  close(): void {
    this.isClosed = true;
    this.answers.length = 0;
    this.unschedule();
  }

  private flush(): void {
    this.unschedule();
    if (this.blocked !== undefined) return;
    const pending = this.sendUntilBlocked();
    if (pending !== undefined) this.blocked = this.drainAfter(pending);
  }

  private async drainAfter(first: Promise<void>): Promise<void> {
    try {
      for (let pending: Promise<void> | undefined = first; pending !== undefined; pending = this.sendUntilBlocked())
        await pending;
    } catch (error) {
      this.close();
      this.onBroken(error);
    }
    this.blocked = undefined;
  }

  private sendUntilBlocked(): Promise<void> | undefined {
    while (this.answers.length > 0) {
      let count = 0;
      let bytes = 0;
      for (const answer of this.answers) {
        count++;
        bytes += this.sizeOf(answer);
        if (bytes >= LIMITS.readResponseBytes) break;
      }
      this.bytes -= bytes;
      const pending = this.stream.send({ answers: this.answers.splice(0, count) });
      if (pending !== undefined) return pending;
    }
    return undefined;
  }

  private unschedule(): void {
    clearImmediate(this.immediate);
    clearTimeout(this.linger);
    this.immediate = undefined;
    this.linger = undefined;
  }
}
