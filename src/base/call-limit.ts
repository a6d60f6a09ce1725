/**
 * Calls of all connections, of which there are at most so many: each takes memory, also one that says nothing. Where
 * there are too many, the connection with most of them gets no further one, and is closed where another has a call to
 * make.
 */
export class CallLimit<Connection extends { destroy(): void }> {
  private readonly max: number;
  /** By connection; none is there without a call. */
  private readonly calls = new Map<Connection, number>();
  private sum = 0;

  constructor(max: number) {
    this.max = max;
  }

  /** False where the connection may not make the call; it counts until it has ended even so. */
  begin(connection: Connection): boolean {
    const own = (this.calls.get(connection) ?? 0) + 1;
    this.calls.set(connection, own);
    this.sum++;
    if (this.sum <= this.max) return true;
    let [busiest, most] = [connection, own];
    for (const [other, calls] of this.calls) if (calls > most) [busiest, most] = [other, calls];
    if (busiest === connection) return false;
    // Now: the system tells of the end of a connection only after more calls may have come.
    this.closed(busiest);
    busiest.destroy();
    return true;
  }

  /** True where the connection has no other one. */
  end(connection: Connection): boolean {
    const calls = this.calls.get(connection);
    if (calls === undefined) return false;
    this.sum--;
    if (calls > 1) this.calls.set(connection, calls - 1);
    else this.calls.delete(connection);
    return calls === 1;
  }

  closed(connection: Connection): void {
    this.sum -= this.calls.get(connection) ?? 0;
    this.calls.delete(connection);
  }
}
