import type { Logging, Metrics } from '../../telemetry/index.js';
import type { VersionRange } from '../../wire/index.js';
import * as supervisor from '../node-supervisor.js';
import { createFurtherGroups } from './further-groups.js';
import { ReplicaHost } from './replicas.js';
import { type ServerConfig, withDefaults } from './server-config.js';
import type { Service } from './service/index.js';

type ReleasedMember = 'actor' | 'address' | 'httpPort' | 'renewCertificates' | 'stop' | 'stopped' | 'streams';

/** A node that runs in this process. */
export interface RunningNode extends Pick<supervisor.RunningNode, ReleasedMember> {
  /** The client operations, callable in process. Throws NOT_READY while the node resyncs. */
  readonly service: Service;
  /** @deprecated Use `service` to append and read, and `streams` for the Raft state. */
  readonly replicas: ReplicaHost | undefined;
}

interface TestOptions {
  readonly versions?: VersionRange;
  /** @deprecated Create streams with `service.streams.create`. */
  readonly furtherGroups?: number | undefined;
}

/**
 * Starts a node in this process and resolves once it listens. It then forms or joins its cluster in the background;
 * `/readyz` reports when it can serve. Rejects with a FlotillaError if the node cannot start.
 *
 * @deprecated Use `open()` and its client. `node.service` gains no new features.
 *
 * @example
 * const node = await startNode(config, logging, createMetrics());
 * await node.stop('shutting down');
 */
export async function startNode(
  config: ServerConfig,
  logging: Logging,
  metrics: Metrics,
  { furtherGroups = 0, ...internals }: TestOptions = {},
): Promise<RunningNode> {
  const node = await supervisor.startNode(await withDefaults(config), logging, metrics, internals);
  void createFurtherGroups(node, furtherGroups, logging.logger('node'));
  const get = (): ReplicaHost | undefined => node.streams && new ReplicaHost(node.streams);
  // This fails to compile if a change to the service would break a released program.
  const released: Omit<RunningNode, 'replicas'> = node;
  return Object.defineProperty(released, 'replicas', { get }) as RunningNode;
}
