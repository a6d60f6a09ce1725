import type { Socket } from 'node:net';
import { descriptorBudget } from '../../base/index.ts';
import {
  budgetExhausted,
  type ConnectionBudgetOptions,
  ConnectionShare,
  PortConnections,
} from '../../grpc-transport/server.ts';

export type RequestKind = 'http_requests' | 'sse_connections' | 'websockets';

export interface HttpConnectionOptions extends ConnectionBudgetOptions {
  /** The limit of open connections. Default: the sum of the port's shares. */
  readonly connections?: number;
}

/** Divides the connections of the HTTP port, so that long-lived ones cannot displace requests or health checks. */
export class HttpConnections {
  readonly port: PortConnections;
  readonly shares: Readonly<Record<RequestKind, ConnectionShare>>;
  private readonly probes: ConnectionShare;
  private readonly options: HttpConnectionOptions;

  constructor(options: HttpConnectionOptions) {
    const { budget = descriptorBudget(Number.POSITIVE_INFINITY), connections } = options;
    const { httpRequests, eventStreams, webSockets, probes, spareConnections } = budget;
    this.options = options;
    this.port = new PortConnections(
      connections ?? httpRequests + eventStreams + webSockets + probes + spareConnections,
    );
    this.probes = new ConnectionShare(probes);
    this.shares = {
      http_requests: new ConnectionShare(httpRequests),
      sse_connections: new ConnectionShare(eventStreams),
      websockets: new ConnectionShare(webSockets),
    };
  }

  /** Counts an API request until the returned function is called. Throws TOO_MANY_REQUESTS at the limit for `kind`. */
  admit(socket: Socket, kind: RequestKind): () => void {
    const release = this.shares[kind].claim(this.port.of(socket));
    if (release !== undefined) return release;
    this.options.onBudgetExhausted?.(kind);
    throw budgetExhausted(kind, this.shares[kind]);
  }

  /**
   * Serves a health check, metrics or a static file. These requests are never rejected, but above their share of
   * connections they can be evicted.
   */
  async probe(socket: Socket, serve: () => Promise<unknown>): Promise<void> {
    const release = this.probes.claim(this.port.of(socket));
    await serve().finally(release);
  }
}
