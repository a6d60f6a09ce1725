import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import type { ProxyLaunchOptions } from '../../support/faults/network.ts';

export type NetworkChange = { readonly how: 'isolate' | 'silence' | 'deafen'; readonly actor: number } | 'heal';

/**
 * Runs the proxies between the nodes in a separate process. In the workload's process, every message between peers
 * would wait for the clients, which are busiest while the cluster is recovering.
 */
export class NetworkProcess {
  private child: ChildProcess | undefined;

  /** Returns the launch options of the node on each port. */
  async start(ports: readonly number[]): Promise<ProxyLaunchOptions[]> {
    this.child = fork(new URL('network-main.ts', import.meta.url), ports.map(String));
    const [launchOptions] = await once(this.child, 'message');
    return launchOptions;
  }

  change(change: NetworkChange): void {
    this.child?.send(change);
  }

  close(): void {
    this.child?.kill();
  }
}
