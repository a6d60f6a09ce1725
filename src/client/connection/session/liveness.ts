import type { ClientHttp2Stream } from 'node:http2';
import { LIMITS } from '../../../base/index.js';

export interface LivenessOptions {
  /** `reading`: a call waits for the node and could use another one. `attached`: only producers and consumers. */
  activity(): 'idle' | 'attached' | 'reading';
  /** A lower limit for the ping timeouts, for a slow network. */
  minTimeoutMs(): number;
  /** Called while a ping is overdue and calls are reading. */
  onSuspect(): void;
  onDead(): void;
  onUnused(): void;
}

const TICK_MS = LIMITS.clientReadKeepaliveTimeMs / 2;

/**
 * Pings a session's node when it has been silent. Unlike the keepalive of grpc-js, this counts timer ticks, so that
 * time during which this process was blocked or frozen does not count against the node.
 */
export class Liveness {
  private readonly stream: ClientHttp2Stream;
  private readonly options: LivenessOptions;
  private readonly timer = setInterval(() => this.tick(), TICK_MS).unref();
  private silentMs = 0;
  /** The silence since the outstanding ping. Undefined if there is none. */
  private pingedMs: number | undefined;

  constructor(stream: ClientHttp2Stream, options: LivenessOptions) {
    this.stream = stream;
    this.options = options;
    // Any data counts, because the response to a ping may be queued behind a large message.
    stream.on('data', () => {
      this.silentMs = 0;
      this.pingedMs &&= 0;
    });
  }

  stop(): void {
    clearInterval(this.timer);
  }

  private tick(): void {
    const { options } = this;
    const activity = options.activity();
    this.silentMs += TICK_MS;
    if (this.pingedMs !== undefined) {
      this.pingedMs += TICK_MS;
      if (this.pingedMs < options.minTimeoutMs()) return;
      if (this.silentMs >= LIMITS.clientKeepaliveTimeMs + LIMITS.clientKeepaliveTimeoutMs) options.onDead();
      else if (activity === 'reading' && this.pingedMs >= LIMITS.clientReadKeepaliveTimeoutMs) options.onSuspect();
    } else if (activity === 'idle') {
      if (this.silentMs >= LIMITS.sessionIdleMs) options.onUnused();
    } else if (this.silentMs >= LIMITS[activity === 'reading' ? 'clientReadKeepaliveTimeMs' : 'clientKeepaliveTimeMs'])
      this.ping();
  }

  private ping(): void {
    const { session } = this.stream;
    // Silence while there was nothing to answer does not count.
    this.silentMs = Math.min(this.silentMs, LIMITS.clientKeepaliveTimeMs);
    this.pingedMs = 0;
    if (session === undefined || session.destroyed) return;
    session.ping((error) => {
      if (error !== null) return;
      this.pingedMs = undefined;
      this.silentMs = 0;
    });
  }
}
