import http from 'node:http';
import https from 'node:https';
import { Semaphore } from '../async/index.ts';
import { LIMITS } from '../base/index.ts';
import { RequestSlots } from './request-slots.ts';

/**
 * Limits the sockets of a node's webhooks. Half are shared, a quarter is reserved for the first request of each
 * webhook, and a quarter is for idle connections, whose addresses have already passed the guard.
 */
export class WebhookConnections {
  readonly agents = {
    http: new http.Agent({ keepAlive: true, timeout: LIMITS.webhookIdleMs }),
    https: new https.Agent({ keepAlive: true, timeout: LIMITS.webhookIdleMs }),
  };
  private readonly shared: RequestSlots;
  private readonly requests: Semaphore;

  constructor(limit: number = 2 * LIMITS.webhookRequests) {
    const idleMax = Math.floor(limit / 4);
    this.shared = new RequestSlots(Math.floor(limit / 2));
    this.requests = new Semaphore(limit - idleMax);
    // An agent's own limit on idle sockets applies to each host separately.
    for (const agent of Object.values(this.agents)) {
      const keep = agent.keepSocketAlive.bind(agent);
      agent.keepSocketAlive = (socket) => this.idleCount < idleMax && keep(socket);
    }
  }

  run<Result>(webhook: unknown, send: () => Promise<Result>): Promise<Result> {
    return this.shared.run(webhook, () => this.requests.run(send));
  }

  private get idleCount(): number {
    return Object.values(this.agents).flatMap(({ freeSockets }) => Object.values(freeSockets).flat()).length;
  }
}
