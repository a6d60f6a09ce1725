import type { Server, Socket } from 'node:net';
import {
  type BudgetName,
  type BudgetUse,
  type Caller,
  ConnectionLimit,
  FlotillaError,
  type LimitedConnection,
  UNAUTHENTICATED_CALLER,
} from '../base/index.ts';

/** Limits the connections that are busy with one kind of work. */
export class ConnectionShare implements BudgetUse {
  readonly limit: number;
  /** The number of calls of each connection that has any. */
  private readonly calls = new Map<PortConnection, number>();

  constructor(limit: number) {
    this.limit = limit;
  }

  get used(): number {
    return this.calls.size;
  }

  has(connection: PortConnection): boolean {
    return this.calls.has(connection);
  }

  /** The number of connections that one caller may hold. Callers without an account cannot be told apart. */
  limitFor(caller: Caller): number {
    if (caller === UNAUTHENTICATED_CALLER) return Math.ceil((2 * this.limit) / 3);
    return caller.account === undefined ? this.limit : Math.ceil((3 * this.limit) / 4);
  }

  /** Protects a connection from eviction until the returned function is called. Undefined if the share is full. */
  claim(connection: PortConnection): (() => void) | undefined {
    const calls = this.calls.get(connection) ?? 0;
    if (calls === 0 && this.used >= this.limit) return undefined;
    this.calls.set(connection, calls + 1);
    connection.limit.busy(connection);
    return () => {
      const left = (this.calls.get(connection) ?? 0) - 1;
      if (left > 0) this.calls.set(connection, left);
      else this.calls.delete(connection);
      connection.limit.idle(connection);
    };
  }
}

export type OnBudgetExhausted = (name: BudgetName) => void;

export function budgetExhausted(name: BudgetName, { limit }: BudgetUse): FlotillaError {
  return new FlotillaError(
    'TOO_MANY_REQUESTS',
    `this node has reached its ${name} limit of ${limit}; try again, use another node, ` +
      'or check its limit of open files (ulimit -n)',
    { reason: 'CONNECTION_LIMIT' },
  );
}

export class PortConnection implements LimitedConnection {
  readonly limit: ConnectionLimit<PortConnection>;
  /** The TLS socket, once its handshake is complete. */
  secure: Socket | undefined;
  readonly socket: Socket;

  constructor(socket: Socket, limit: PortConnection['limit']) {
    this.socket = socket;
    this.limit = limit;
  }

  get hasSentData(): boolean {
    return this.socket.bytesRead > 0;
  }

  destroy(): void {
    (this.secure ?? this.socket).destroy();
  }
}

/**
 * Limits the sockets of a port from the moment they are accepted until they are closed. A socket is protected from
 * eviction only while it holds a claim on a {@link ConnectionShare}. The shares add up to less than the limit, so there
 * is always room for a new connection.
 */
export class PortConnections {
  private readonly limit: ConnectionLimit<PortConnection>;
  /** TLS and HTTP/2 wrap a socket in other objects, but its addresses stay the same. */
  private readonly byAddress = new Map<string, PortConnection>();

  constructor(max: number) {
    this.limit = new ConnectionLimit(max);
  }

  watch(server: Server): void {
    // Run before the server's own listeners, because they look the connection up.
    server.prependListener('connection', (socket) => this.accepted(socket));
    server.prependListener('secureConnection', (socket: Socket) => {
      this.of(socket).secure = socket;
    });
  }

  of(socket: Socket): PortConnection {
    // A socket that is no longer tracked has closed.
    return this.byAddress.get(addressesOf(socket)) ?? new PortConnection(socket, this.limit);
  }

  /** Stops counting a socket that another port takes over. */
  release(socket: Socket): void {
    this.limit.closed(this.of(socket));
    this.byAddress.delete(addressesOf(socket));
  }

  accepted(socket: Socket): void {
    const key = addressesOf(socket);
    // The HTTP server emits `connection` for a socket again after declining an upgrade.
    if (socket.destroyed || this.byAddress.get(key)?.socket === socket) return;
    const connection = new PortConnection(socket, this.limit);
    this.byAddress.set(key, connection);
    socket.once('close', () => {
      if (this.byAddress.get(key) === connection) this.byAddress.delete(key);
      this.limit.closed(connection);
    });
    this.limit.opened(connection);
  }
}

function addressesOf({ localAddress, localPort, remoteAddress, remotePort }: Socket): string {
  return `${localAddress} ${localPort} ${remoteAddress} ${remotePort}`;
}
