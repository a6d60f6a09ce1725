import type { ActorId, RateLimit } from '../../base/index.js';
import type { StreamSettings } from '../../machine/stream/index.js';
import type { ClusterKey } from '../../security/index.js';
import type { LogDestination, LogLevels } from '../../telemetry/index.js';
import type { Network } from '../../webhook/index.js';
import type { Address } from './addresses.js';
import type { OptionName } from './options.js';
import type { OwnCertificate } from './own-certificate.js';

/** Every setting of a node, checked and complete. */
export interface ServerConfig {
  readonly actor: ActorId;
  /** Address to bind, IPv6 without brackets. */
  readonly host: string;
  /** gRPC; 0: any free one. */
  readonly port: number;
  /** What others are told; port 0: the one that gets bound. */
  readonly advertise: Address;
  /** Bound on the same host; undefined: no HTTP. */
  readonly httpPort: number | undefined;
  readonly insecure: boolean;
  /** That in force first; none: no security. */
  readonly clusterKeys: readonly ClusterKey[];
  /** What clients are shown; undefined: the certificate that the cluster's key makes. */
  readonly ownCertificate: OwnCertificate | undefined;
  /** How long a token that this node makes may be good. */
  readonly maxTokenAgeMs: number;
  /** What callers may do at this node in a time. */
  readonly rateLimits: readonly RateLimit[];
  /** Everybody who reaches the HTTP port may read the metrics. */
  readonly metricsPublic: boolean;
  /** So many streams have metrics of their own: those that were made first. */
  readonly measuredStreams: number;
  /** Pages of these servers may call over HTTP: https://shop.example. */
  readonly corsOrigins: readonly string[];
  /** Webhooks may go there, and not only to public addresses. */
  readonly webhookNetworks: readonly Network[];
  /** HOST:PORT, distinct; this node's own address may be among them. */
  readonly peerAddresses: readonly string[];
  readonly electionTimeoutMs: number;
  /** At most half of the election time-out. */
  readonly heartbeatIntervalMs: number;
  /** A node whose main thread has stood still for so long ends its process; undefined: none is watched. */
  readonly watchdogTimeoutMs: number | undefined;
  /** A member that is gone for so long has its replicas of streams made anew on others; undefined: never. */
  readonly replaceAfterMs: number | undefined;
  /** Absolute path of what holds the `node-<actor id>` folders. */
  readonly dataDirectory: string;
  readonly cacheBytes: number;
  readonly segmentBytes: number;
  /** With less than this on the disk no new events are taken; undefined: what two segments take. */
  readonly minFreeBytes: number | undefined;
  /** How much of `default` is kept, where this node is the first to lead it. */
  readonly retention: StreamSettings;
  /** Largest data of one event. */
  readonly eventDataBytes: number;
  readonly logLevels: LogLevels;
  readonly logDestination: LogDestination;
  /** The stream in which the node tells what happens; undefined: in none. */
  readonly statusLog: string | undefined;
  /** What is probably a mistake and stops nothing: sentences for the log. */
  readonly warnings: readonly string[];
}

/**
 * Values as the command line has them: a word, a list of them where the option is repeatable, `true` for a bare flag.
 */
export type Flags = Readonly<Partial<Record<OptionName, string | readonly string[] | true>>>;

export type Environment = Readonly<Record<string, string | undefined>>;

/** A setting as it was written, and where. */
export interface Written {
  readonly value: unknown;
  /** Names the place for a message: the flag, the variable, or the key and line of the file. */
  readonly source: string;
}

export type Settings = ReadonlyMap<OptionName, Written>;

/** What one source says; `problems` are sentences without an end mark. */
export interface SourceReading {
  readonly settings: Settings;
  readonly problems: readonly string[];
}

export interface ConfigInput {
  readonly flags: Flags;
  readonly env: Environment;
  /** Text of the file; throws where it can't be read. */
  readonly readFile: (path: string) => string;
  /** Permission bits of a file that can be read; absent: nobody else may read any. */
  readonly modeOf?: (path: string) => number;
}

/** A configuration, or everything that is wrong: each names the option, where it was given and what to do. */
export type Resolution = { readonly config: ServerConfig } | { readonly problems: readonly string[] };
