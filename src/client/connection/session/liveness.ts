import type { ClientHttp2Stream } from 'node:http2';
import { LIMITS } from '../../../base/index.ts';
import type { ClientClock, Timer } from '../clock.ts';

export interface LivenessOptions {
  /**
   * `reading`: a call waits for the node and could use another one. `attached`: only producers and consumers.
   * `uploading`: large batches, behind which a ping would wait. Their producers detect silence themselves.
   */
  activity(): 'idle' | 'attached' | 'reading' | 'uploading';
  /** Sends a request that the node answers at once, however busy the other calls are. */
  probe(): void;
  /** A lower limit for the timeouts, for a slow network. */
  minTimeoutMs(): number;
  /** Called while a ping or a probe is overdue and calls are reading. */
  onSuspect(): void;
  onDead(): void;
  onUnused(): void;
}

const TICK_MS = LIMITS.clientReadKeepaliveTimeMs / 2;

/** The silence before a probe, which is also the time that a read waits for its answer. */
const PROBE_MS = LIMITS.clientSilenceMs / 4;

/**
 * Checks a session's node when it has been silent. Pings are cheap and frequent, but a proxy answers them itself, so a
 * longer silence also causes a probe within the session. Unlike the keepalive of grpc-js, this uses running time.
 */
export class Liveness {
  private readonly stream: ClientHttp2Stream;
  private readonly options: LivenessOptions;
  private readonly timer: Timer;
  /** The time since the node last sent data. */
  private silentMs = 0;
  /** The silence since the outstanding probe. Undefined if there is none. */
  private probedMs: number | undefined;
  /** The silence since the last ping was sent or answered. */
  private pingMs = 0;
  private awaitsPing = false;

  constructor(stream: ClientHttp2Stream, clock: ClientClock, options: LivenessOptions) {
    this.stream = stream;
    this.options = options;
    this.timer = clock.every(TICK_MS, () => this.tick());
    // Any data counts, because an answer may be queued behind a large message.
    stream.on('data', () => this.reset());
  }

  stop(): void {
    this.timer.clear();
  }

  private reset(): void {
    this.silentMs = 0;
    this.probedMs = undefined;
    this.pingMs = 0;
  }

  private tick(): void {
    const activity = this.options.activity();
    this.silentMs += TICK_MS;
    this.pingMs += TICK_MS;
    if (activity === 'uploading') this.reset();
    else if (this.probedMs !== undefined) this.awaitProbe(this.probedMs + TICK_MS, activity === 'reading');
    else if (activity === 'idle') {
      if (this.silentMs >= LIMITS.sessionIdleMs) this.options.onUnused();
    } else if (this.silentMs >= (activity === 'reading' ? PROBE_MS : LIMITS.clientKeepaliveTimeMs)) {
      // Silence while there was nothing to answer does not count.
      this.silentMs = Math.min(this.silentMs, LIMITS.clientKeepaliveTimeMs);
      this.probedMs = 0;
      this.options.probe();
    }
    if (activity === 'reading') this.checkPing();
  }

  private awaitProbe(probedMs: number, isReading: boolean): void {
    const { options } = this;
    this.probedMs = probedMs;
    if (probedMs < options.minTimeoutMs()) return;
    if (this.silentMs >= LIMITS.clientSilenceMs) options.onDead();
    else if (isReading && probedMs >= PROBE_MS) options.onSuspect();
  }

  private checkPing(): void {
    const { options, pingMs } = this;
    if (!this.awaitsPing) {
      if (pingMs >= LIMITS.clientReadKeepaliveTimeMs) this.ping();
    } else if (pingMs >= Math.max(LIMITS.clientReadKeepaliveTimeoutMs, options.minTimeoutMs())) options.onSuspect();
  }

  private ping(): void {
    const { session } = this.stream;
    this.awaitsPing = true;
    this.pingMs = 0;
    if (session === undefined || session.destroyed) return;
    session.ping((error) => {
      if (error !== null) return;
      this.awaitsPing = false;
      this.pingMs = 0;
    });
  }
}
