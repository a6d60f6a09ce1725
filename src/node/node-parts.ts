import type { VersionRange } from '../codecs/index.ts';
import type { ChannelSecurity } from '../grpc-transport/index.ts';
import type { DiskMonitor, LevelStorage, NodeDirectory, SpaceGuard } from '../storage/index.ts';
import type { Logging, Metrics } from '../telemetry/index.ts';
import type { ServerConfig } from './config/index.ts';
import type { NodeEnvironment } from './environment.ts';
import type { NodeSecurity } from './node-security.ts';

export interface NodeParts {
  readonly config: ServerConfig;
  readonly environment: NodeEnvironment;
  readonly logging: Logging;
  readonly metrics: Metrics;
  readonly directory: NodeDirectory;
  readonly storage: LevelStorage;
  readonly space: SpaceGuard;
  readonly diskMonitor: DiskMonitor;
  /** Undefined if the cluster has no key. */
  readonly security: NodeSecurity | undefined;
  /** How the node connects to other nodes. Undefined means plain TCP. */
  readonly channel: ChannelSecurity | undefined;
  /** The supported cluster versions. Default: `SUPPORTED_VERSIONS`; tests simulate older nodes. */
  readonly versions?: VersionRange;
}
