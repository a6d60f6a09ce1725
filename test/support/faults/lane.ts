import type { Socket } from 'node:net';

/** The network condition that a lane simulates. */
export type LinkCondition =
  | { readonly name: 'clear' }
  | { readonly name: 'cut' }
  | { readonly name: 'delayed'; readonly delayMs: number }
  | { readonly name: 'dripping'; readonly bytesPerSecond: number };

/** An item in transit: data, a graceful close or a reset. */
interface QueuedItem {
  readonly what: Buffer | 'end' | 'break';
  readonly sentMs: number;
}

/** The buffer size of a lane. Beyond it, the sender is paused, as with a full TCP window. */
const WAITING_BYTES = 256 * 1024;

/** The interval between the writes of a throttled lane. */
const DRIP_MS = 20;

/** One direction of a connection through a proxy. */
export class Lane {
  private readonly from: Socket;
  private readonly to: Socket;
  private readonly waiting: QueuedItem[] = [];
  private waitingBytes = 0;
  private condition: LinkCondition;
  private timer: NodeJS.Timeout | undefined;

  constructor(from: Socket, to: Socket, weather: LinkCondition) {
    this.from = from;
    this.to = to;
    this.condition = weather;
    from.on('data', (bytes: Buffer) => {
      this.waitingBytes += bytes.byteLength;
      if (this.waitingBytes > WAITING_BYTES) from.pause();
      this.enqueue(bytes);
    });
    from.once('end', () => this.enqueue('end'));
    // The 'close' event follows and also reports the error.
    from.on('error', () => undefined);
    from.once('close', (broken) => {
      if (broken) this.enqueue('break');
    });
    to.on('drain', () => this.next());
    to.once('close', () => this.discardQueue());
  }

  setCondition(weather: LinkCondition): void {
    this.condition = weather;
    this.stopTimer();
    this.pass();
  }

  private enqueue(what: QueuedItem['what']): void {
    if (this.to.destroyed) return;
    this.waiting.push({ what, sentMs: performance.now() });
    this.next();
  }

  private next(): void {
    if (this.timer === undefined) this.pass();
  }

  /** Forwards as much queued data as the current condition allows. */
  private pass(): void {
    for (let next = this.waiting[0]; next !== undefined; next = this.waiting[0]) {
      if (this.condition.name === 'cut' || this.to.writableNeedDrain) return;
      const leftMs = this.condition.name === 'delayed' ? next.sentMs + this.condition.delayMs - performance.now() : 0;
      if (leftMs > 0) {
        this.passLater(leftMs);
        return;
      }
      this.waiting.shift();
      if (next.what === 'end') this.to.end();
      else if (next.what === 'break') resetSocket(this.to);
      else if (this.condition.name === 'dripping') {
        this.dripFrom(next.what, next.sentMs, this.condition.bytesPerSecond);
        return;
      } else this.write(next.what);
    }
  }

  private dripFrom(bytes: Buffer, sentMs: number, bytesPerSecond: number): void {
    const drop = Math.max(1, Math.floor((bytesPerSecond * DRIP_MS) / 1000));
    if (bytes.byteLength > drop) this.waiting.unshift({ what: bytes.subarray(drop), sentMs });
    this.write(bytes.subarray(0, drop));
    this.passLater(DRIP_MS);
  }

  private passLater(delayMs: number): void {
    this.timer = setTimeout(() => {
      this.timer = undefined;
      this.pass();
    }, delayMs);
  }

  private write(bytes: Buffer): void {
    this.to.write(bytes);
    this.waitingBytes -= bytes.byteLength;
    if (this.waitingBytes <= WAITING_BYTES) this.from.resume();
  }

  private stopTimer(): void {
    clearTimeout(this.timer);
    this.timer = undefined;
  }

  /** Discards queued data after the destination has closed. The opposite lane notifies the sender. */
  private discardQueue(): void {
    this.stopTimer();
    this.waiting.length = 0;
    this.waitingBytes = 0;
    this.from.resume();
  }
}

/**
 * Closes a socket with a TCP reset, unless it is already ending. Node.js may leak a socket that is reset in that
 * state, and spins at process exit.
 */
export function resetSocket(socket: Socket): void {
  if (socket.writableEnded) socket.destroy();
  else socket.resetAndDestroy();
}
