import assert from 'node:assert/strict';
import { fileURLToPath } from 'node:url';
import { LinkProxy } from './link-proxy.ts';

/** A node's actor id and listening port. */
interface NodePort {
  readonly actor: number;
  readonly port: number;
}

/** The arguments and environment that make a node connect to its peers through the proxies. */
export interface ProxyLaunchOptions {
  readonly nodeArguments: readonly string[];
  readonly environment: Readonly<Record<string, string>>;
}

const DIAL_THROUGH = fileURLToPath(new URL('dial-through.cjs', import.meta.url));

/**
 * One proxy for each ordered pair of nodes. A node sends only on connections that it opened, so the proxy from A to B
 * carries all of A's messages to B and none of B's to A. Client traffic is not affected. The proxies run in the test
 * process, so blocking its event loop stalls the network.
 */
export class Network {
  private readonly places: readonly NodePort[];
  private readonly proxies: ReadonlyMap<string, LinkProxy>;

  private constructor(places: readonly NodePort[], proxies: ReadonlyMap<string, LinkProxy>) {
    this.places = places;
    this.proxies = proxies;
  }

  static async between(places: readonly NodePort[]): Promise<Network> {
    const proxies = new Map<string, LinkProxy>();
    for (const from of places)
      for (const to of places) if (from !== to) proxies.set(name(from.actor, to.actor), await LinkProxy.to(to.port));
    return new Network(places, proxies);
  }

  /** Returns the proxy for the connections that `from` opens to `to`. */
  link(from: number, to: number): LinkProxy {
    const proxy = this.proxies.get(name(from, to));
    assert.ok(proxy !== undefined, `there is no link from ${from} to ${to}`);
    return proxy;
  }

  get links(): LinkProxy[] {
    return [...this.proxies.values()];
  }

  /** Blocks all messages from `actor`. It can still receive. */
  silence(actor: number): void {
    for (const other of this.othersThan(actor)) this.link(actor, other).cut();
  }

  /** Blocks all messages to `actor`. It can still send. */
  deafen(actor: number): void {
    for (const other of this.othersThan(actor)) this.link(other, actor).cut();
  }

  isolate(actor: number): void {
    this.silence(actor);
    this.deafen(actor);
  }

  heal(): void {
    for (const link of this.links) link.heal();
  }

  dialling(actor: number): ProxyLaunchOptions {
    const through = this.places
      .filter((place) => place.actor !== actor)
      .map((to) => [to.port, this.link(actor, to.actor).port]);
    return {
      nodeArguments: ['--require', DIAL_THROUGH],
      environment: { DIAL_THROUGH: JSON.stringify(Object.fromEntries(through)) },
    };
  }

  async close(): Promise<void> {
    await Promise.all(this.links.map((link) => link.close()));
  }

  private othersThan(actor: number): number[] {
    return this.places.map((place) => place.actor).filter((other) => other !== actor);
  }
}

function name(from: number, to: number): string {
  return `${from} to ${to}`;
}
