import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { Lane, type LinkCondition, resetSocket } from './lane.ts';

/** A direction: 'there' is from the caller to the target, and 'back' is the reverse. */
export type Direction = 'there' | 'back';

interface Pair {
  readonly caller: Socket;
  readonly target: Socket;
  readonly lanes: Readonly<Record<Direction, Lane>>;
}

const CLEAR: LinkCondition = { name: 'clear' };
const BOTH: readonly Direction[] = ['there', 'back'];

/**
 * A TCP proxy that injects network faults. It never changes or reorders bytes. As with TCP under packet loss, blocked
 * data is held and arrives when the network heals, however late.
 */
export class LinkProxy {
  private readonly server: Server;
  /** Applies to new connections. */
  targetPort: number;
  private readonly pairs = new Set<Pair>();
  private readonly conditions: Record<Direction, LinkCondition> = { there: CLEAR, back: CLEAR };

  private constructor(server: Server, targetPort: number) {
    this.server = server;
    this.targetPort = targetPort;
    server.on('connection', (caller) => this.through(caller));
  }

  /** Starts a proxy to `targetPort` on a loopback port. Port 0 picks a free one. */
  static async to(targetPort: number, port = 0): Promise<LinkProxy> {
    const server = createServer({ allowHalfOpen: true, noDelay: true });
    const proxy = new LinkProxy(server, targetPort);
    server.listen({ port, host: '127.0.0.1' });
    await once(server, 'listening');
    return proxy;
  }

  get port(): number {
    const address = this.server.address() as AddressInfo;
    return address.port;
  }

  /** The number of open connections. */
  get connections(): number {
    return this.pairs.size;
  }

  /** Silently blocks all traffic, including connection closes. */
  cut(...ways: readonly Direction[]): void {
    this.change({ name: 'cut' }, ways);
  }

  /** Adds latency to all traffic. */
  delay(delayMs: number, ...ways: readonly Direction[]): void {
    this.change({ name: 'delayed', delayMs }, ways);
  }

  /** Throttles the bandwidth and forwards data in small chunks. */
  throttle(bytesPerSecond: number, ...ways: readonly Direction[]): void {
    this.change({ name: 'dripping', bytesPerSecond }, ways);
  }

  /** Resets all connections, like a restarting firewall. Data in transit is lost. New connections are allowed. */
  reset(): void {
    for (const { caller, target } of this.pairs) {
      resetSocket(caller);
      resetSocket(target);
    }
  }

  heal(): void {
    this.change(CLEAR, []);
  }

  async close(): Promise<void> {
    this.server.close();
    this.reset();
    await once(this.server, 'close');
  }

  /** An empty `ways` means both directions. */
  private change(weather: LinkCondition, ways: readonly Direction[]): void {
    for (const way of ways.length === 0 ? BOTH : ways) {
      this.conditions[way] = weather;
      for (const { lanes } of this.pairs) lanes[way].setCondition(weather);
    }
  }

  private through(caller: Socket): void {
    // Bypass dial-through.cjs, in case this process also connects to its nodes through proxies.
    const direct = { direct: true };
    const target = connect({ port: this.targetPort, host: '127.0.0.1', allowHalfOpen: true, noDelay: true, ...direct });
    const lanes = {
      there: new Lane(caller, target, this.conditions.there),
      back: new Lane(target, caller, this.conditions.back),
    };
    const pair: Pair = { caller, target, lanes };
    this.pairs.add(pair);
    for (const socket of [caller, target]) {
      socket.once('close', () => {
        if (caller.destroyed && target.destroyed) this.pairs.delete(pair);
      });
    }
  }
}
