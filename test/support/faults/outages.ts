import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { getHeapCodeStatistics } from 'node:v8';
import { FlotillaClient } from '../../../src/client/index.js';
import { collect } from '../collect.js';
import { FakeLog } from '../fakes/fake-log.js';
import { FakeNode } from '../fakes/fake-node.js';
import { held, untilReleased } from '../held.js';
import { LinkProxy } from './link-proxy.js';

/** How much the heap may have grown in the second half: what ten connections take, or of 250 outages 4 KiB each. */
const GROWTH_BYTES_MAX = 1024 * 1024;

/** A node that its clients reach through a proxy, and how it goes away from them and comes back. */
class Host {
  private readonly node: FakeNode;
  proxy: LinkProxy;

  private constructor(node: FakeNode, proxy: LinkProxy) {
    this.node = node;
    this.proxy = proxy;
  }

  static async start(actor: number, log: FakeLog): Promise<Host> {
    const node = await new FakeNode(actor, log).start();
    return new Host(node, await LinkProxy.to(node.port));
  }

  get address(): string {
    return `127.0.0.1:${this.proxy.port}`;
  }

  /** Each begins an outage, and returns what ends it. */
  readonly outages = {
    refused: async () => {
      const { port } = this.proxy;
      await this.proxy.close();
      return async () => {
        this.proxy = await LinkProxy.to(this.node.port, port);
      };
    },
    reset: async () => this.proxy.reset(),
    mute: async () => {
      this.proxy.cut('back');
      return async () => this.proxy.heal();
    },
    restarted: async () => {
      const { port } = this.node;
      await this.node.kill();
      return async () => {
        await this.node.start(port);
      };
    },
    /** As a process that is stopped: its connections stand, also new ones, and nothing moves on them. */
    paused: async () => {
      this.proxy.cut();
      return async () => this.proxy.heal();
    },
  } satisfies Record<string, () => Promise<(() => Promise<void>) | void>>;

  /** The fake's own record of what it was asked. */
  forget(): void {
    this.node.received.length = 0;
    this.node.reads.length = 0;
  }

  async stop(): Promise<void> {
    await this.proxy.close();
    await this.node.kill();
  }
}

/**
 * One client that produces, reads and asks through so many outages of every kind. Nothing is left of them: no handle
 * beside those that it had before, no memory that grows, and nothing at all once it is closed. Returns by how much the
 * heap grew in the second half.
 */
export async function surviveOutages(context: TestContext, count: number): Promise<number> {
  const log = new FakeLog();
  const hosts = [await Host.start(1, log), await Host.start(2, log)];
  const before = held();
  const client = new FlotillaClient({ hosts: hosts.map(({ address }) => address) });
  context.after(() => Promise.all([client.close(), ...hosts.map((host) => host.stop())]));
  const tail = client.tail();
  const useAll = async (): Promise<void> => {
    const { id } = await client.produce({ namespace: '/outage' });
    assert.equal((await tail.next()).value?.id, id);
    assert.equal((await client.get(id)).id, id);
  };
  await useAll();
  const standing = held();
  // The pool may also keep connections to the second node, for gets and for tails. With its proxy and its server, each
  // is four sockets in this process, of which the proxy's two keep it alive.
  standing['sockets'] = (standing['sockets'] ?? 0) + 2 * 4;
  standing['TCPSocketWrap'] = (standing['TCPSocketWrap'] ?? 0) + 2 * 2;
  let outage = 0;
  const heapAfter = async (last: number): Promise<number> => {
    for (; outage < last; outage++) {
      const host = hosts[outage % 2];
      assert.ok(host !== undefined);
      const kinds = Object.values(host.outages);
      const end = await kinds[Math.floor(outage / 2) % kinds.length]?.();
      await useAll();
      await end?.();
    }
    await untilReleased(standing);
    for (const host of hosts) host.forget();
    collect();
    // V8 goes on compiling for hundreds of outages, and that is no leak.
    const code = getHeapCodeStatistics();
    return process.memoryUsage().heapUsed - code.code_and_metadata_size - code.bytecode_and_metadata_size;
  };
  // What is compiled and cached on the way shows in the first part.
  const first = await heapAfter(count / 2);
  const grown = (await heapAfter(count)) - first;
  await tail.return();
  await client.close();
  await untilReleased(before);
  assert.ok(grown <= GROWTH_BYTES_MAX, `the heap has grown by ${grown} bytes over ${count / 2} outages`);
  return grown;
}
