export interface LimitedConnection {
  /** Whether any bytes have arrived. */
  readonly hasSentData: boolean;
  destroy(): void;
}

/**
 * Limits open connections by closing an idle connection for each new one above the limit. Idle connections are kept in
 * three queues by kind, and the oldest connection of the longest queue is closed. A flood of one kind of connection
 * therefore displaces only its own kind.
 */
export class ConnectionLimit<Connection extends LimitedConnection> {
  private readonly max: number;
  /** The number of calls in progress on each open connection. */
  private readonly calls = new Map<Connection, number>();
  private readonly silent = new Set<Connection>();
  /** Connections that have sent data but have had no call accepted yet. */
  private readonly greeted = new Set<Connection>();
  private readonly served = new Set<Connection>();
  private readonly queues = [this.silent, this.greeted, this.served];

  constructor(max: number) {
    this.max = max;
  }

  opened(connection: Connection): void {
    const victim = this.calls.size < this.max ? undefined : (this.victim() ?? connection);
    this.calls.set(connection, 0);
    this.silent.add(connection);
    if (victim === undefined) return;
    // More connections may arrive before the system reports that this one has closed.
    this.closed(victim);
    victim.destroy();
  }

  /** Protects a connection until a matching call of {@link idle}. */
  busy(connection: Connection): void {
    const calls = this.calls.get(connection);
    if (calls === undefined) return;
    this.calls.set(connection, calls + 1);
    if (calls === 0) for (const queue of this.queues) queue.delete(connection);
  }

  idle(connection: Connection): void {
    const calls = this.calls.get(connection);
    if (calls === undefined) return;
    this.calls.set(connection, calls - 1);
    if (calls === 1) this.served.add(connection);
  }

  closed(connection: Connection): void {
    this.calls.delete(connection);
    for (const queue of this.queues) queue.delete(connection);
  }

  private victim(): Connection | undefined {
    for (;;) {
      const longest = this.queues.reduce((one, other) => (other.size > one.size ? other : one));
      const [oldest] = longest;
      if (longest !== this.silent || oldest?.hasSentData !== true) return oldest;
      this.silent.delete(oldest);
      this.greeted.add(oldest);
    }
  }
}
