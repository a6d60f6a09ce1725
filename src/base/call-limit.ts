/**
 * Limits the calls across all connections, since even an idle call uses memory. At the limit, a new call on the busiest
 * connection is rejected, and a new call on any other connection closes the busiest connection.
 */
export class CallLimit<Connection extends { destroy(): void }> {
  private readonly max: number;
  /** The number of calls per connection. Connections without calls have no entry. */
  private readonly calls = new Map<Connection, number>();
  private sum = 0;

  constructor(max: number) {
    this.max = max;
  }

  /** Returns false if the call must be rejected. It still counts until `end` is called. */
  begin(connection: Connection): boolean {
    const own = (this.calls.get(connection) ?? 0) + 1;
    this.calls.set(connection, own);
    this.sum++;
    if (this.sum <= this.max) return true;
    let busiest = connection;
    let max = own;
    for (const [other, calls] of this.calls) if (calls > max) [busiest, max] = [other, calls];
    if (busiest === connection) return false;
    // Release its calls now, because more may arrive before the system reports that the connection has closed.
    this.closed(busiest);
    busiest.destroy();
    return true;
  }

  /** Returns true if this was the connection's last call. */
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
