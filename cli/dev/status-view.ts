import { setTimeout as sleep } from 'node:timers/promises';
import { messageOf } from '../../src/base/index.ts';
import { proto } from '../../src/codecs/index.ts';
import { alignedLines } from '../io/output.ts';
import type { LocalCluster, LocalNode } from './local-cluster.ts';
import type { NodeProcess } from './node-process.ts';
import { type Line, readKeys, type Screen } from './terminal.ts';

const POLL_MS = 400;
const HEADER = ['  NODE', 'STATE', 'ROLE', 'TERM', 'COMMIT', 'NETWORK', 'GRPC', 'HTTP', 'PID'];
const QUIT_KEYS = ['q', 'ctrl-c', 'ctrl-d'];

const ROLES: Readonly<Record<proto.NodeRole, string>> = {
  [proto.NodeRole.UNSPECIFIED]: '-',
  [proto.NodeRole.LEADER]: 'leader',
  [proto.NodeRole.FOLLOWER]: 'follower',
  [proto.NodeRole.CANDIDATE]: 'candidate',
  [proto.NodeRole.LEARNER]: 'learner',
};

/** The live table of nodes, and the keys that act on them. */
export class StatusView {
  private readonly cluster: LocalCluster;
  private readonly screen: Screen;
  private readonly signal: AbortSignal;
  /** The latest status of each node process. A process has an entry once it has responded. */
  private readonly statuses = new WeakMap<NodeProcess, proto.NodeStatus | undefined>();
  private selected = 0;

  constructor(cluster: LocalCluster, screen: Screen, signal: AbortSignal) {
    this.cluster = cluster;
    this.screen = screen;
    this.signal = signal;
  }

  /** Shows the view until the signal is aborted. */
  open(quit: () => void): void {
    this.signal.addEventListener('abort', () => this.screen.setFooter([]));
    readKeys((key) => (QUIT_KEYS.includes(key) ? quit() : this.press(key)), this.signal);
    for (const node of this.cluster.nodes) void this.poll(node);
  }

  private press(key: string): void {
    const { nodes } = this.cluster;
    if (key === 'up') this.selected = (this.selected + nodes.length - 1) % nodes.length;
    if (key === 'down') this.selected = (this.selected + 1) % nodes.length;
    if (nodes[Number(key) - 1] !== undefined) this.selected = Number(key) - 1;
    const node = nodes[this.selected];
    const message = node && this.act(key, node);
    if (message !== undefined) this.screen.print(message);
    this.draw();
  }

  /** Performs the key's action on the node and returns a status message, or undefined if there is none. */
  private act(key: string, node: LocalNode): string | undefined {
    const { cluster, screen } = this;
    const { actor } = node.layout;
    switch (key) {
      case 'k':
        if (node.process.exit !== undefined) return `Node ${actor} is already down. Press r to restart it.`;
        cluster.kill(node);
        return `Killed node ${actor}.`;
      case 'r':
        cluster.restart(node).catch((error) => screen.print(`Failed to restart node ${actor}: ${messageOf(error)}`));
        return `Restarting node ${actor}.`;
      case 'p':
        if (cluster.nodes.length === 1) return 'A partition needs at least two nodes.';
        cluster.partition(node);
        return `Partitioned node ${actor} from its peers. Clients can still reach it.`;
      case 'h':
        if (!cluster.nodes.some(({ isPartitioned }) => isPartitioned)) return 'There is no partition to heal.';
        cluster.heal();
        return 'Healed all partitions.';
      default:
        return undefined;
    }
  }

  private async poll(node: LocalNode): Promise<void> {
    while (!this.signal.aborted) {
      const { process } = node;
      const status = process.exit === undefined ? await node.probe.status() : undefined;
      if (status !== undefined || this.statuses.has(process)) this.statuses.set(process, status);
      this.draw();
      await sleep(POLL_MS);
    }
  }

  private draw(): void {
    if (this.signal.aborted) return;
    const { nodes } = this.cluster;
    const [header = '', ...rows] = alignedLines([HEADER, ...nodes.map((node) => this.cellsOf(node))]);
    const connected = nodes.filter((node) => this.colorOf(node) === 'green').length;
    const hasMajority = 2 * connected > nodes.length;
    this.screen.setFooter([
      { text: '' },
      { text: header },
      ...nodes.map((node, at) => ({ text: rows[at] ?? '', color: this.colorOf(node) })),
      { text: '' },
      { text: `Connected: ${connected} of ${nodes.length}${hasMajority ? '' : ' (no majority)'}` },
      { text: `[1-${nodes.length}] select  [k] kill  [r] restart  [p] partition  [h] heal  [q] quit` },
    ]);
  }

  private cellsOf(node: LocalNode): string[] {
    const { layout, process, isPartitioned } = node;
    const state = this.stateOf(node);
    const status = state === 'up' ? this.statuses.get(process) : undefined;
    return [
      `${node === this.cluster.nodes[this.selected] ? '>' : ' '} ${layout.actor}`,
      state,
      status && ROLES[status.role],
      status?.term,
      status?.commitIndex,
      isPartitioned ? 'partitioned' : 'ok',
      layout.port,
      layout.httpPort,
      state === 'down' ? undefined : process.pid,
    ].map((cell) => String(cell ?? '-'));
  }

  private stateOf({ process }: LocalNode): 'down' | 'stopping' | 'starting' | 'silent' | 'up' {
    if (process.exit !== undefined) return 'down';
    if (process.isEnding) return 'stopping';
    if (!this.statuses.has(process)) return 'starting';
    return this.statuses.get(process) === undefined ? 'silent' : 'up';
  }

  private colorOf(node: LocalNode): Line['color'] {
    const state = this.stateOf(node);
    if (state === 'down') return 'red';
    return state === 'up' && !node.isPartitioned ? 'green' : 'yellow';
  }
}
