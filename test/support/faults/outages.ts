import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { getHeapCodeStatistics } from 'node:v8';
import { FlotillaClient } from '../../../src/client/index.ts';
import { collectGarbage } from '../../../src/platform/index.ts';
import { FakeLog } from '../fakes/fake-log.ts';
import { FakeNode } from '../fakes/fake-node.ts';
import { openResources, untilReleased } from '../open-resources.ts';
import { LinkProxy } from './link-proxy.ts';

/** The allowed heap growth in the second half: the size of ten connections, or 4 KiB for each of 250 outages. */
const GROWTH_BYTES_MAX = 1024 * 1024;

/** A fake node behind a proxy, with several kinds of outage. */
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

  /** Each function starts an outage and returns a function that ends it, if one is needed. */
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
    /** Like a paused process: existing and new connections stay open but carry no data. */
    paused: async () => {
      this.proxy.cut();
      return async () => this.proxy.heal();
    },
  } satisfies Record<string, () => Promise<(() => Promise<void>) | void>>;

  /** Clears the fake node's recorded requests, which would otherwise count as heap growth. */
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
 * Runs one client that produces, tails and gets events through `count` outages of all kinds. Checks that it leaks no
 * handles or memory, and that closing it releases everything. Returns the heap growth in the second half, in bytes.
 */
export async function surviveOutages(context: TestContext, count: number): Promise<number> {
  const log = new FakeLog();
  const hosts = [await Host.start(1, log), await Host.start(2, log)];
  const before = openResources();
  const client = new FlotillaClient({ hosts: hosts.map(({ address }) => address) });
  context.after(() => Promise.all([client.close(), ...hosts.map((host) => host.stop())]));
  const tail = client.tail();
  const useAll = async (): Promise<void> => {
    const { id } = await client.produce({ namespace: '/outage' });
    assert.equal((await tail.next()).value?.id, id);
    assert.equal((await client.get(id)).id, id);
  };
  await useAll();
  const standing = openResources();
  // The pool may also keep two connections to the second node, for gets and for tails. Counting the proxy and the
  // server, each uses four sockets in this process, of which the proxy's two keep the event loop alive.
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
    collectGarbage();
    // Exclude compiled code. V8 keeps compiling for hundreds of outages, which is not a leak.
    const code = getHeapCodeStatistics();
    return process.memoryUsage().heapUsed - code.code_and_metadata_size - code.bytecode_and_metadata_size;
  };
  // The first half is a warm-up for compilation and caches.
  const first = await heapAfter(count / 2);
  const grown = (await heapAfter(count)) - first;
  await tail.return();
  await client.close();
  await untilReleased(before);
  assert.ok(grown <= GROWTH_BYTES_MAX, `the heap has grown by ${grown} bytes over ${count / 2} outages`);
  return grown;
}
