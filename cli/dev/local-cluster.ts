import { setTimeout as sleep } from 'node:timers/promises';
import type { NodeLayout } from './layout.ts';
import { NodeProcess } from './node-process.ts';
import { type Credentials, Probe } from './probe.ts';

const READY_TIMEOUT_MS = 60_000;
const POLL_MS = 100;

export interface LocalNode {
  readonly layout: NodeLayout;
  readonly probe: Probe;
  /** The node's current process, or its last one if it is stopped. */
  process: NodeProcess;
  isPartitioned: boolean;
  isRestarting: boolean;
}

/** The node processes of `flotilla dev` and the faults applied to them. */
export class LocalCluster {
  readonly nodes: LocalNode[] = [];
  /** Called when a node exits without being stopped by this command. */
  onLoss: (node: LocalNode) => void = () => undefined;
  private isStopping = false;

  start(layouts: readonly NodeLayout[], credentials: Credentials | undefined): void {
    for (const layout of layouts) {
      const probe = new Probe(layout, credentials);
      const node = { layout, probe, process: new NodeProcess(layout, []), isPartitioned: false, isRestarting: false };
      this.nodes.push(node);
      void this.watch(node);
    }
  }

  /** Waits until a node is ready. Rejects if any node exits first, the wait times out or `signal` is aborted. */
  async ready(node: LocalNode, signal: AbortSignal): Promise<void> {
    const deadlineMs = performance.now() + READY_TIMEOUT_MS;
    const failure = ({ layout, process }: LocalNode, problem: string): Error =>
      new Error(`node ${layout.actor} ${problem}\n${process.lastLogLines()}`);
    for (;;) {
      const obstacle = await node.probe.notReadyReason();
      signal.throwIfAborted();
      const ended = this.nodes.find(({ process }) => process.exit !== undefined);
      if (ended !== undefined) throw failure(ended, `ended, ${ended.process.exit}`);
      if (obstacle === undefined) return;
      if (performance.now() > deadlineMs) throw failure(node, `is not ready: ${obstacle}`);
      await sleep(POLL_MS);
    }
  }

  /** Also cancels a pending restart. */
  kill(node: LocalNode): void {
    node.isRestarting = false;
    node.process.kill();
  }

  async restart(node: LocalNode): Promise<void> {
    node.isRestarting = true;
    await node.process.stop();
    // Of several restarts that wait for the same exit, only the first starts a process.
    if (this.isStopping || !node.isRestarting) return;
    node.isRestarting = false;
    node.process = new NodeProcess(node.layout, this.blockedPorts(node));
    void this.watch(node);
  }

  partition(node: LocalNode): void {
    node.isPartitioned = true;
    for (const each of this.nodes) each.process.block(this.blockedPorts(each));
  }

  heal(): void {
    for (const node of this.nodes) {
      node.isPartitioned = false;
      node.process.block([]);
    }
  }

  async stop(): Promise<void> {
    this.isStopping = true;
    await Promise.all(this.nodes.map(({ process }) => process.stop()));
  }

  killAll(): void {
    for (const node of this.nodes) this.kill(node);
  }

  private blockedPorts(node: LocalNode): number[] {
    const blocked = this.nodes.filter((other) => other !== node && (node.isPartitioned || other.isPartitioned));
    return blocked.map(({ layout }) => layout.port);
  }

  private async watch(node: LocalNode): Promise<void> {
    const { process } = node;
    await process.exited;
    if (!process.isEnding) this.onLoss(node);
  }
}
