import { type FlotillaError, LIMITS } from '../../../base/index.ts';
import type { Clock, Timer } from '../../../raft-group/index.ts';
import type { ConsumerHandle, ConsumerPort, Delivery } from '../base/consumer.ts';

export interface PullLimits {
  /** The maximum number of events. */
  readonly limit: number;
  /** How long to wait if no events are available. */
  readonly waitMs: number;
  /** See `clientOf`. */
  readonly client?: string;
}

interface Pull {
  readonly limit: number;
  end(deliveries: readonly Delivery[], error?: FlotillaError): void;
}

export interface PullConsumerOptions {
  readonly clock: Clock;
  /** The minimum time for which the first pull waits for events. */
  readonly firstWaitMs: number;
  /** How long an event may be held without being settled. */
  readonly leaseMs: number;
  readonly join: (port: ConsumerPort) => Promise<ConsumerHandle>;
  readonly onLeft: () => void;
}

/**
 * A single consumer that represents all callers that pull and settle events in separate requests, from any connection.
 * It takes only as many events as requested, and leaves after one lease duration without a request.
 */
export class PullConsumer {
  private readonly options: PullConsumerOptions;
  private readonly handle: Promise<ConsumerHandle>;
  /** Pending pulls in arrival order. */
  private readonly pulls = new Set<Pull>();
  /** The clients that have most recently received events. They share this consumer's leases. */
  private readonly clients = new Set<string>();
  /** The number of events requested from the consumer group. */
  private credit = 0;
  private waitMsMin: number;
  /** The longest acknowledgement timeout that the consumer group has had. */
  private leaseMs: number;
  private idleTimer: Timer | undefined;

  constructor(options: PullConsumerOptions) {
    this.options = options;
    this.waitMsMin = options.firstWaitMs;
    this.leaseMs = options.leaseMs;
    this.handle = options.join({
      address: 'HTTP',
      kind: 'pool',
      isOf: (client) => this.clients.has(client),
      changed: (ackTimeoutMs) => {
        this.leaseMs = Math.max(this.leaseMs, ackTimeoutMs);
      },
      follows: () => true,
      deliver: (deliveries) => this.distribute(deliveries),
      ended: (reason) => this.end(reason),
    });
    this.handle.catch(() => options.onLeft());
  }

  /**
   * Resolves as soon as events are available. Resolves with no events if the wait times out or `signal` is aborted.
   * Rejects if the consumer group stops.
   */
  async pull({ limit, waitMs, client }: PullLimits, signal?: AbortSignal): Promise<readonly Delivery[]> {
    const handle = await this.use();
    if (signal?.aborted === true) return [];
    return await new Promise((resolve, reject) => {
      const pull: Pull = {
        limit,
        end: (deliveries, error) => {
          this.pulls.delete(pull);
          timer.cancel();
          signal?.removeEventListener('abort', giveUp);
          // The leases of these deliveries start now, so the consumer must not leave before they have expired.
          if (deliveries.length > 0) this.resetIdleTimer(handle);
          if (deliveries.length > 0 && client !== undefined) this.remember(client);
          if (error === undefined) resolve(deliveries);
          else reject(error);
        },
      };
      const giveUp = (): void => {
        pull.end([]);
        this.updateCredit(handle);
      };
      const timer = this.options.clock.after(Math.max(waitMs, this.waitMsMin), () => {
        const reserving = handle.reserving?.();
        if (reserving === undefined) giveUp();
        else void reserving.then(giveUp);
      });
      this.waitMsMin = 0;
      signal?.addEventListener('abort', giveUp);
      this.pulls.add(pull);
      this.updateCredit(handle);
    });
  }

  /** The handle with which callers settle their deliveries. */
  async use(): Promise<ConsumerHandle> {
    const handle = await this.handle;
    this.resetIdleTimer(handle);
    return handle;
  }

  /** Distributes deliveries among the pending pulls. There are never more deliveries than the pulls requested. */
  private distribute(deliveries: readonly Delivery[]): undefined {
    this.credit -= deliveries.length;
    let given = 0;
    for (const pull of this.pulls) {
      if (given === deliveries.length) break;
      const part = deliveries.slice(given, given + pull.limit);
      given += part.length;
      pull.end(part);
    }
    void this.handle.then((handle) => this.updateCredit(handle));
  }

  private remember(client: string): void {
    const { clients } = this;
    clients.delete(client);
    clients.add(client);
    const [oldest = client] = clients;
    if (clients.size > LIMITS.groupMemberEvents) clients.delete(oldest);
  }

  private updateCredit(handle: ConsumerHandle): void {
    let wanted = 0;
    for (const { limit } of this.pulls) wanted += limit;
    wanted = Math.min(wanted, LIMITS.groupMemberEvents);
    if (wanted !== this.credit) handle.grant(wanted - this.credit);
    this.credit = wanted;
  }

  /** Restarts the idle timer. By the time this consumer leaves, all of its leases have expired. */
  private resetIdleTimer(handle: ConsumerHandle): void {
    this.idleTimer?.cancel();
    this.idleTimer = this.options.clock.after(this.leaseMs, () => {
      if (this.pulls.size > 0) return this.resetIdleTimer(handle);
      void handle.leave();
      this.options.onLeft();
    });
  }

  private end(reason: FlotillaError): void {
    this.idleTimer?.cancel();
    for (const pull of this.pulls) pull.end([], reason);
    this.options.onLeft();
  }
}
