import type { ActorId, RateLimit } from '../../base/index.ts';
import type { ClusterKey } from '../../security/index.ts';
import type { StreamSettings } from '../../state-machines/stream/index.ts';
import type { LogDestination, LogLevels } from '../../telemetry/index.ts';
import type { Network } from '../../webhook/index.ts';
import type { Address } from './addresses.ts';
import type { OptionName } from './options.ts';
import type { OwnCertificate } from './own-certificate.ts';

export interface BackupConfig {
  readonly url: string;
  /** A function, so that printing the configuration does not reveal the key. */
  readonly key: () => Buffer | undefined;
  readonly intervalMs: number;
  readonly keepMs: number;
  readonly purgeDelayMs: number;
  /** The log size per stream up to which retention waits for the backup. */
  readonly backlogBytes: number;
}

/** The complete, validated settings of a node. */
export interface ServerConfig {
  readonly actor: ActorId;
  /** The address to bind. An IPv6 address has no brackets. */
  readonly host: string;
  /** The gRPC port, or 0 for any free port. */
  readonly port: number;
  /** The advertised address. Port 0 means the bound port. */
  readonly advertise: Address;
  /** The HTTP port, bound on the same host. Undefined disables HTTP. */
  readonly httpPort: number | undefined;
  readonly insecure: boolean;
  /** The active key comes first. If empty, security is disabled. */
  readonly clusterKeys: readonly ClusterKey[];
  /** The certificate presented to clients. If undefined, one is derived from the cluster key. */
  readonly ownCertificate: OwnCertificate | undefined;
  /** The networks of the proxies that end TLS. Absent if the HTTP port does so itself. */
  readonly proxyNetworks?: readonly Network[];
  /** A function, so that printing the configuration does not reveal the password. */
  readonly initialAdminPassword?: () => string;
  /** The maximum lifetime of tokens that this node issues. */
  readonly maxTokenAgeMs: number;
  /** The rate limits that this node enforces. */
  readonly rateLimits: readonly RateLimit[];
  /** Serve metrics without authentication. */
  readonly metricsPublic: boolean;
  /** Serves the web console on the HTTP port. */
  readonly console: boolean;
  /** Export per-stream metrics for the oldest N streams. */
  readonly measuredStreams: number;
  /** Allowed CORS origins, such as https://shop.example. */
  readonly corsOrigins: readonly string[];
  /** Delivers the webhooks of the streams that this node leads. */
  readonly webhooks: boolean;
  /** Networks that webhooks may reach in addition to public addresses. */
  readonly webhookNetworks: readonly Network[];
  /** Distinct HOST:PORT addresses, which may include this node's own. */
  readonly peerAddresses: readonly string[];
  readonly electionTimeoutMs: number;
  /** At most half of the election timeout. */
  readonly heartbeatIntervalMs: number;
  /**
   * The maximum number of worker threads for reads and large batches, or 0. Default: one per core, up to 8, if memory
   * allows.
   */
  readonly threads?: number | undefined;
  /** Abort the process if the main thread hangs for this duration. Undefined disables the watchdog. */
  readonly watchdogTimeoutMs: number | undefined;
  /** Move a member's replicas after it has been unreachable for this duration. Undefined disables this. */
  readonly replaceAfterMs: number | undefined;
  /** The absolute path of the parent of the `node-<actor id>` directories. */
  readonly dataDirectory: string;
  /** The directory is no copy, even if its inode has changed. */
  readonly isOriginal?: boolean;
  readonly cacheBytes: number;
  readonly segmentBytes: number;
  /** Reject appends if less disk space is free. Default: the size of two segments. */
  readonly minFreeBytes: number | undefined;
  /** How long a purge waits for further erasures. */
  readonly purgeDelayMs: number;
  /** The initial retention of the stream `default`, used if this node is its first leader. */
  readonly retention: StreamSettings;
  /** The maximum size of an event's data. */
  readonly eventDataBytes: number;
  /** Absent if the node has no continuous backup. */
  readonly backup?: BackupConfig;
  /** Set by `--backup-url none`. */
  readonly declinesBackup?: boolean;
  readonly logLevels: LogLevels;
  readonly logDestination: LogDestination;
  /** The stream that receives the status log. Undefined disables it. */
  readonly statusLog: string | undefined;
  /** Non-fatal configuration problems to log. */
  readonly warnings: readonly string[];
}

/** Command-line values: a string, an array for a repeatable option, or `true` for a boolean flag. */
export type Flags = Readonly<Partial<Record<OptionName, string | readonly string[] | true>>>;

export type Environment = Readonly<Record<string, string | undefined>>;

/** A setting's raw value and its source. */
export interface RawSetting {
  readonly value: unknown;
  /** The source for error messages: the flag, the variable, or the key and line in the file. */
  readonly source: string;
}

export type Settings = ReadonlyMap<OptionName, RawSetting>;

/** The settings from one source. Each problem is a sentence without a final period. */
export interface SourceReading {
  readonly settings: Settings;
  readonly problems: readonly string[];
}

export interface ConfigInput {
  readonly flags: Flags;
  readonly env: Environment;
  /** Returns a file's text, or throws if it is unreadable. */
  readonly readFile: (path: string) => string;
  /** Returns a file's permission bits. If omitted, files are assumed to be private. */
  readonly modeOf?: (path: string) => number;
}

/** A configuration, or a list of problems that each name the option, its source and the fix. */
export type Resolution = { readonly config: ServerConfig } | { readonly problems: readonly string[] };
