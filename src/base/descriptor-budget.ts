import { LIMITS } from './limits.ts';

/** How many of each resource a node may hold, so that all of them together fit into its limit of open files. */
export interface DescriptorBudget {
  /** The limit of open files from which these budgets were derived. */
  readonly limit: number;
  /** Open segment databases. The same number of replicas may have their hard state and marker open. */
  readonly databases: number;
  readonly indexFiles: number;
  /** Worker threads. The first one uses reserved descriptors. */
  readonly threads: number;
  /** Incoming connections from peers. The same number is reserved for outgoing ones. */
  readonly peerConnections: number;
  /** Outgoing connections of reads, producers and consumers that are forwarded to another node. */
  readonly forwardedConnections: number;
  readonly webhookConnections: number;
  /** gRPC connections on which a client has a call in progress. */
  readonly grpcConnections: number;
  readonly httpRequests: number;
  readonly eventStreams: number;
  readonly webSockets: number;
  /** Per port: connections with a health check in progress. */
  readonly probes: number;
  /** Per port: connections that no request can occupy, so that a new connection can always be accepted. */
  readonly spareConnections: number;
}

/** The current usage of one budget. */
export interface BudgetUse {
  readonly used: number;
  readonly limit: number;
}

/** The budgets that metrics report and errors name. */
export const BUDGET_NAMES = [
  'databases',
  'peer_connections',
  'grpc_connections',
  'http_requests',
  'sse_connections',
  'websockets',
  'append_bytes',
] as const;

export type BudgetName = (typeof BUDGET_NAMES)[number];

/**
 * Descriptors reserved for Node.js and its threads, listeners, the journal, index merges and files that are open for
 * one operation.
 */
export const RESERVED_DESCRIPTORS = 112;

/**
 * Each database needs descriptors for LevelDB's lock, manifest and two logs, one more file while it opens or flushes,
 * the hard state and the marker.
 */
export const DESCRIPTORS_PER_DATABASE = 7;

/** Each thread needs descriptors for its event loop, and for source files while it starts. */
export const DESCRIPTORS_PER_THREAD = 8;

/** A lower limit of open files is treated as this value, so the node may be unable to use all its budgets at once. */
export const DESCRIPTOR_LIMIT_MIN = 256;

const DATABASES_MAX = 4096;

export function descriptorBudget(limit: number): DescriptorBudget {
  const available = Math.max(limit, DESCRIPTOR_LIMIT_MIN) - RESERVED_DESCRIPTORS;
  const share = (percent: number, max: number): number => Math.min(max, Math.floor((available * percent) / 100));
  return {
    limit,
    databases: share(26 / DESCRIPTORS_PER_DATABASE, DATABASES_MAX),
    indexFiles: share(2, LIMITS.indexOpenFiles),
    threads: 1 + share(1 / DESCRIPTORS_PER_THREAD, LIMITS.threadsMax - 1),
    peerConnections: share(4, 4 * LIMITS.peerAddresses),
    forwardedConnections: share(4, LIMITS.relayedCalls),
    webhookConnections: share(4, 2 * LIMITS.webhookRequests),
    grpcConnections: share(21, LIMITS.connections),
    httpRequests: share(8, LIMITS.httpCalls),
    eventStreams: share(8, LIMITS.httpEventStreams),
    webSockets: share(8, LIMITS.httpWebSockets),
    probes: share(1, 64),
    spareConnections: share(4, LIMITS.tlsHandshakes),
  };
}
