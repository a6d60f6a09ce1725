/** One setting of a server: a flag, an environment variable and a key of the configuration file. */
export interface ServerOption {
  /** The flag's one-letter form, if any. */
  readonly short?: string;
  /** The value's placeholder in the help text. Absent for a boolean flag. */
  readonly argument?: string;
  /** Whether it can be given several times. The environment takes a comma-separated list, and the file a YAML list. */
  readonly repeatable?: true;
  readonly group: 'Network' | 'Cluster' | 'Storage' | 'Backup' | 'Logs' | 'Settings';
  readonly summary: string;
  /** The default, in command-line syntax. */
  readonly default?: string;
  /** Describes a default that depends on other settings. */
  readonly defaultInWords?: string;
}

/**
 * Every option of `flotilla serve`, by its long name. This table defines the flags, environment variables,
 * configuration keys, help text and docs/reference/configuration.md.
 */
export const SERVER_OPTIONS = {
  port: {
    short: 'p',
    argument: 'PORT',
    group: 'Network',
    summary: 'gRPC port for clients and peers; 0 picks a free port',
    default: '3000',
  },
  host: {
    argument: 'HOST',
    group: 'Network',
    summary: 'address to bind; non-loopback addresses require --cluster-key or --insecure',
    default: '127.0.0.1',
  },
  advertise: {
    argument: 'HOST:PORT',
    group: 'Network',
    summary: 'address that clients and peers use to reach this node',
    defaultInWords: 'host:port',
  },
  'http-port': {
    argument: 'PORT',
    group: 'Network',
    summary: 'port for the HTTP API, metrics and health checks; 0 to disable',
    defaultInWords: 'port + 1000',
  },
  'no-console': { group: 'Network', summary: 'do not serve the web console on the HTTP port' },
  'cluster-key': {
    argument: 'FILE',
    repeatable: true,
    group: 'Network',
    summary: 'shared key that enables TLS and authentication (see flotilla keygen); pass it twice during key rotation',
  },
  'tls-cert': {
    argument: 'FILE',
    group: 'Network',
    summary: 'PEM certificate chain to present to clients, reloaded on SIGHUP; requires --cluster-key',
  },
  'tls-key': { argument: 'FILE', group: 'Network', summary: 'private key for --tls-cert' },
  'behind-proxy': {
    argument: 'NETWORK',
    repeatable: true,
    group: 'Network',
    summary:
      'a proxy in this network (10.0.0.0/8, or private) ends TLS: serve HTTP and gRPC without TLS on the HTTP port, ' +
      'which defaults to $PORT; requires --cluster-key; repeatable',
  },
  'initial-admin-password': {
    argument: 'PASSWORD',
    group: 'Network',
    summary: 'create the user admin if the cluster has no administrator; prefer the variable to the flag',
  },
  'max-token-age': {
    argument: 'DURATION',
    group: 'Network',
    summary: 'maximum lifetime of tokens issued by this node',
    default: '1d',
  },
  'rate-limit': {
    argument: 'LIMITS',
    repeatable: true,
    group: 'Network',
    summary: 'rate limit on this node, per caller (append=10000/s) or in total (read=9000/m:global); repeatable',
  },
  'metrics-public': { group: 'Network', summary: 'serve /metrics without authentication on a secured cluster' },
  'metrics-streams': {
    argument: 'N',
    group: 'Network',
    summary: 'export per-stream metrics for the oldest N streams; 0 to disable',
    default: '100',
  },
  insecure: {
    group: 'Network',
    summary: 'allow unencrypted, unauthenticated access on a non-loopback address or to a secured directory',
  },
  'cors-origin': {
    argument: 'ORIGIN',
    repeatable: true,
    group: 'Network',
    summary: 'allow browser requests from this origin, such as https://shop.example; repeatable',
  },
  'webhook-allow': {
    argument: 'NETWORK',
    repeatable: true,
    group: 'Network',
    summary: 'allow webhooks to reach this private network, such as 10.0.0.0/8; repeatable',
  },
  'no-webhooks': { group: 'Network', summary: 'send no webhook requests, for example from a copy of production data' },
  'actor-id': {
    short: 'A',
    argument: 'ID',
    group: 'Cluster',
    summary: 'unique id of this node, 1 to 65535; required with --peer-addr',
    defaultInWords: '1',
  },
  'peer-addr': {
    short: 'P',
    argument: 'HOST:PORT',
    repeatable: true,
    group: 'Cluster',
    summary: 'address of another node in the cluster; repeatable',
  },
  'election-timeout': {
    argument: 'DURATION',
    group: 'Cluster',
    summary: 'time without a leader before this node starts an election',
    default: '1s',
  },
  'heartbeat-interval': {
    argument: 'DURATION',
    group: 'Cluster',
    summary: 'time between leader heartbeats',
    default: '100ms',
  },
  threads: {
    argument: 'N',
    group: 'Cluster',
    summary: 'worker threads for scans, encoding and large batches; 0 to disable',
    defaultInWords: 'one per core, up to 8, if memory allows',
  },
  'watchdog-timeout': {
    argument: 'DURATION',
    group: 'Cluster',
    summary: 'abort if the main thread hangs for this duration; 0 to disable',
    default: '10s',
  },
  'replace-after': {
    argument: 'DURATION',
    group: 'Cluster',
    summary: 'move replicas off a cluster member that is unreachable for this duration; 0 to disable',
    default: '10m',
  },
  'data-dir': {
    short: 'd',
    argument: 'DIR',
    group: 'Storage',
    summary: 'data directory, created if missing; nodes on one machine can share it',
    default: '.flotilla',
  },
  original: {
    group: 'Storage',
    summary: 'never treat the data directory as a copy; for volumes whose inodes change between mounts',
  },
  'max-cache-memory': {
    short: 'M',
    argument: 'SIZE',
    group: 'Storage',
    summary: 'memory for caching recent log records, shared by all streams',
    default: '64MiB',
  },
  'segment-bytes': {
    argument: 'SIZE',
    group: 'Storage',
    summary: 'size at which a log segment is sealed',
    defaultInWords: '8MiB; 1/8 of the cache, up to 64MiB',
  },
  'min-free-space': {
    argument: 'SIZE',
    group: 'Storage',
    summary: 'reject new events when free disk space falls below this size',
    defaultInWords: 'two segments',
  },
  'purge-delay': {
    argument: 'DURATION',
    group: 'Storage',
    summary: 'how long erased events stay hidden on disk, so that later erasures share their purge',
    default: '500ms',
  },
  'max-event-bytes': {
    argument: 'SIZE',
    group: 'Storage',
    summary: 'maximum data size of one event; use the same value on every node',
    default: '1MiB',
  },
  'max-events': {
    argument: 'N',
    group: 'Storage',
    summary: 'initial retention of the default stream, by event count; change it with flotilla stream set',
  },
  'max-bytes': { argument: 'SIZE', group: 'Storage', summary: 'initial retention of the default stream, by log size' },
  'max-age': {
    argument: 'DURATION',
    group: 'Storage',
    summary: 'initial retention of the default stream, by event age',
  },
  'keep-unfinished': {
    group: 'Storage',
    summary: 'initially make --max-age and --max-events also wait for the first consumer group',
  },
  'backup-url': {
    argument: 'URL',
    group: 'Backup',
    summary:
      'back up continuously to s3://BUCKET/PREFIX or file:///DIRECTORY, or "none"; use the same options on every node',
  },
  'backup-key': {
    argument: 'FILE',
    group: 'Backup',
    summary: 'key that encrypts the backup (see flotilla keygen --backup)',
  },
  'backup-interval': { argument: 'DURATION', group: 'Backup', summary: 'time between uploads', default: '10s' },
  'backup-keep': { argument: 'DURATION', group: 'Backup', summary: 'how far back a restore can reach', default: '30d' },
  'backup-purge-delay': {
    argument: 'DURATION',
    group: 'Backup',
    summary: 'time for which erased events stay in the backup, to undo a mistaken erasure',
    default: '1d',
  },
  'backup-backlog': {
    argument: 'SIZE',
    group: 'Backup',
    summary: 'log size per stream up to which retention waits for the backup',
    default: '1GiB',
  },
  log: {
    short: 'L',
    argument: 'LEVEL|MODULE=LEVEL',
    repeatable: true,
    group: 'Logs',
    summary:
      'log level (debug, info, warn, error, silent) for all modules or one of node, raft, storage, peer, api, ' +
      'http, formation; repeatable',
    default: 'info',
  },
  'log-dest': {
    short: 'o',
    argument: 'FILE',
    group: 'Logs',
    summary: 'append JSON logs to a file or FIFO, without waiting for a reader; reopened on SIGHUP',
    defaultInWords: 'stdout',
  },
  'status-log': {
    argument: 'STREAM',
    group: 'Logs',
    summary:
      'record connections, logins, rejections, subscriptions, elections, membership changes and administrative ' +
      'requests in this stream',
  },
  config: { argument: 'FILE', group: 'Settings', summary: 'YAML configuration file, with long option names as keys' },
} as const satisfies Readonly<Record<string, ServerOption>>;

export type OptionName = keyof typeof SERVER_OPTIONS;

export function isOptionName(value: string): value is OptionName {
  return Object.hasOwn(SERVER_OPTIONS, value);
}

export const OPTION_NAMES: readonly OptionName[] = Object.keys(SERVER_OPTIONS).filter(isOptionName);

/** Returns an option's definition. */
export function optionOf(name: OptionName): ServerOption {
  return SERVER_OPTIONS[name];
}

export const ENVIRONMENT_PREFIX = 'FLOTILLA_SERVER_';

/** Returns the name of an option's environment variable. */
export function environmentName(option: OptionName): string {
  return `${ENVIRONMENT_PREFIX}${option.toUpperCase().replaceAll('-', '_')}`;
}
