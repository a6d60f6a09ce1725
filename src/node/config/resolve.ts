import { resolve } from 'node:path';
import { actorId, containsSecret, defaultSegmentBytes, LIMITS, maskSecrets, messageOf } from '../../base/index.ts';
import { isTypo } from '../../codecs/index.ts';
import { isBackupKey, readBackupKey } from '../../object-store/index.ts';
import { ClusterKey } from '../../security/index.ts';
import { plainSettings } from '../../state-machines/stream/index.ts';
import { type Address, formatAddress, isLoopback, isWildcard, parseAddress } from './addresses.ts';
import { ENVIRONMENT_PREFIX, environmentName, OPTION_NAMES, type OptionName, optionOf } from './options.ts';
import { isPem, OwnCertificate, validityProblem } from './own-certificate.ts';
import type {
  BackupConfig,
  ConfigInput,
  Environment,
  RawSetting,
  Resolution,
  ServerConfig,
  Settings,
} from './server-config.ts';
import {
  actor,
  address,
  addresses,
  backupUrl,
  count,
  duration,
  durationOrZero,
  flag,
  host,
  limit,
  logLevels,
  NO_BACKUP,
  networks,
  optional,
  origins,
  password,
  paths,
  portOrZero,
  proxyNetworks,
  type Reader,
  rateLimits,
  size,
  systemStreamName,
  text,
} from './values.ts';

const DAY_MS = 86_400_000;
const PORT_MAX = 65535;
const HTTP_PORT_OFFSET = 1000;
/** A leader must be able to miss a heartbeat without losing its followers. */
const HEARTBEATS_PER_ELECTION_TIMEOUT = 2;

/** The parser for each setting. An omitted setting takes its default from the option table. */
const READERS = {
  port: portOrZero,
  host,
  advertise: optional(address),
  'http-port': optional(portOrZero),
  'cluster-key': paths,
  'tls-cert': optional(text),
  'tls-key': optional(text),
  'behind-proxy': proxyNetworks,
  'initial-admin-password': optional(password),
  'max-token-age': duration(LIMITS.tokenMsMin, LIMITS.tokenMsMax),
  'rate-limit': rateLimits,
  'no-console': optional(flag),
  'metrics-public': optional(flag),
  'metrics-streams': count(0, LIMITS.streams),
  insecure: optional(flag),
  'cors-origin': origins,
  'webhook-allow': networks,
  'no-webhooks': optional(flag),
  'actor-id': optional(actor),
  'peer-addr': addresses,
  'election-timeout': duration(LIMITS.electionTimeoutMsMin, LIMITS.electionTimeoutMsMax),
  'heartbeat-interval': duration(LIMITS.heartbeatIntervalMsMin, LIMITS.electionTimeoutMsMax),
  threads: optional(count(0, LIMITS.threadsMax)),
  'watchdog-timeout': durationOrZero(LIMITS.watchdogTimeoutMsMin, LIMITS.watchdogTimeoutMsMax),
  'replace-after': durationOrZero(LIMITS.replaceAfterMsMin, LIMITS.replaceAfterMsMax),
  'data-dir': text,
  original: optional(flag),
  'max-cache-memory': size(LIMITS.cacheBytesMin, LIMITS.cacheBytesMax),
  'segment-bytes': optional(size(LIMITS.segmentBytesMin, LIMITS.segmentBytesMax)),
  'min-free-space': optional(size(LIMITS.minFreeBytesMin, LIMITS.minFreeBytesMax)),
  'purge-delay': duration(LIMITS.purgeDelayMs, LIMITS.purgeDelayMsMax),
  'max-event-bytes': size(1, LIMITS.eventDataBytesMax),
  'max-events': limit(count(1, Number.MAX_SAFE_INTEGER)),
  'max-bytes': limit(size(1, Number.MAX_SAFE_INTEGER)),
  'max-age': limit(duration(1, Number.MAX_SAFE_INTEGER)),
  'keep-unfinished': optional(flag),
  'backup-url': optional(backupUrl),
  'backup-key': optional(text),
  'backup-interval': duration(10, DAY_MS),
  'backup-keep': duration(1, Number.MAX_SAFE_INTEGER),
  'backup-purge-delay': durationOrZero(1, Number.MAX_SAFE_INTEGER),
  'backup-backlog': size(0, Number.MAX_SAFE_INTEGER),
  log: logLevels,
  'log-dest': optional(text),
  'status-log': optional(systemStreamName),
  config: (written) => written,
} satisfies Record<OptionName, Reader<unknown>>;

type Values = { readonly [Name in OptionName]: ReturnType<(typeof READERS)[Name]> };

/** Implements `resolveConfig`. */
export async function resolveSettings(input: ConfigInput): Promise<Resolution> {
  const resolution = await resolveUnmasked(input);
  return 'problems' in resolution ? { problems: resolution.problems.map(maskSecrets) } : resolution;
}

async function resolveUnmasked(input: ConfigInput): Promise<Resolution> {
  const explicit = explicitSettings(input);
  const path = explicit.get('config')?.value;
  // Imported lazily, because few nodes have a configuration file and the YAML parser uses memory.
  const file =
    typeof path === 'string' && !containsSecret(path)
      ? (await import('./config-file.ts')).settingsOfFile(path, input.readFile)
      : undefined;
  const settings = withPlatformPort(new Map([...(file?.settings ?? []), ...explicit]), input.env);
  const problems = [...(file?.problems ?? []), ...misspelledVariables(input.env)];
  const parsed = valuesOf(settings, problems);
  // Check combinations of settings only if each setting is valid.
  if (problems.length > 0) return { problems };
  const values = withProxyDefaults(parsed, settings);
  const conflicts = [
    ...proxyConflictsOf(values, settings),
    ...conflictsOf(values, settings),
    ...backupConflictsOf(settings),
  ];
  if (conflicts.length > 0) return { problems: conflicts };
  const keySource = sourceOf(settings.get('cluster-key'), 'cluster-key');
  const clusterKeys = clusterKeysOf(values['cluster-key'], keySource, input, problems);
  if (problems.length > 0) return { problems };
  const backup = backupOf(values, settings, input, problems);
  const certificateWarnings: string[] = [];
  const ownCertificate = ownCertificateOf(values, input, problems, certificateWarnings);
  if (problems.length > 0) return { problems };
  const config = configOf(values, input.env);
  const definingFile = explicit.has('cluster-key') ? [] : [String(path)];
  const keyFiles = values['cluster-key'].flatMap((value) => (ClusterKey.isKey(value) ? definingFile : [value]));
  const warnings = [
    ...config.warnings,
    ...certificateWarnings,
    ...openKeyFiles([...new Set(keyFiles)], input),
    ...backupWarnings(values, input),
  ];
  return { config: { ...config, clusterKeys, ownCertificate, warnings, ...(backup && { backup }) } };
}

/** Many environments set PORT for another program, so it applies only with --behind-proxy. */
function withPlatformPort(settings: Settings, { PORT: value }: Environment): Settings {
  const isBehindProxy = [settings.get('behind-proxy')?.value ?? []].flat().length > 0;
  return isBehindProxy && value ? new Map([['http-port', { source: 'PORT', value }], ...settings]) : settings;
}

/** A node behind a proxy must be reachable by it. If it has no peers, nobody needs its gRPC address. */
function withProxyDefaults(values: Values, settings: Settings): Values {
  const { 'behind-proxy': proxies, 'http-port': httpPort } = values;
  if (proxies.length === 0 || values['cluster-key'].length === 0) return values;
  const bound = settings.has('host') || proxies.every((each) => isLoopback(each.address)) ? values.host : '0.0.0.0';
  if (values.advertise !== undefined || values['peer-addr'].length > 0) return { ...values, host: bound };
  const port = !settings.has('port') && values.port === httpPort ? values.port + 1 : values.port;
  return { ...values, host: bound, port, advertise: isWildcard(bound) ? { host: '127.0.0.1', port } : undefined };
}

function clusterKeysOf(
  values: readonly string[],
  source: string,
  { readFile }: ConfigInput,
  problems: string[],
): ClusterKey[] {
  return values.flatMap((value) => {
    try {
      return ClusterKey.fromOption(value, readFile);
    } catch (error) {
      problems.push(`${source}: ${messageOf(error)}`);
      return [];
    }
  });
}

function ownCertificateOf(
  values: Values,
  { readFile }: ConfigInput,
  problems: string[],
  warnings: string[],
): OwnCertificate | undefined {
  const { 'tls-cert': certificateFile, 'tls-key': keyFile } = values;
  if (certificateFile === undefined || keyFile === undefined) return undefined;
  const certificate = new OwnCertificate(certificateFile, keyFile, readFile);
  try {
    const problem = validityProblem(certificate.readIgnoringDates().certificate);
    if (problem !== undefined) warnings.push(`--tls-cert: ${problem}; clients will reject it until you replace it`);
  } catch (error) {
    problems.push(messageOf(error));
  }
  return certificate;
}

function backupOf(
  values: Values,
  settings: Settings,
  { readFile }: ConfigInput,
  problems: string[],
): BackupConfig | undefined {
  const { 'backup-url': url, 'backup-key': keyOption } = values;
  if (url === undefined || url === NO_BACKUP) return undefined;
  try {
    const key = keyOption === undefined ? undefined : readBackupKey(keyOption, readFile);
    return {
      url,
      key: () => key,
      intervalMs: values['backup-interval'],
      keepMs: values['backup-keep'],
      purgeDelayMs: values['backup-purge-delay'],
      backlogBytes: values['backup-backlog'],
    };
  } catch (error) {
    problems.push(`${sourceOf(settings.get('backup-key'), 'backup-key')}: ${messageOf(error)}`);
    return undefined;
  }
}

function backupWarnings({ 'backup-key': key }: Values, input: ConfigInput): string[] {
  return key === undefined || isBackupKey(key) ? [] : openKeyFiles([key], input, 'backup');
}

function openKeyFiles(files: readonly string[], { modeOf = () => 0 }: ConfigInput, kind = 'cluster'): string[] {
  return files
    .filter((path) => (modeOf(path) & 0o077) !== 0)
    .map((path) => `other users can read the ${kind} key in ${path}; run: chmod 600 ${path}`);
}

/**
 * Collects settings from the flags, falling back to the environment. An empty variable counts as unset, because Compose
 * files and systemd units omit settings that way.
 */
function explicitSettings({ flags, env }: ConfigInput): Settings {
  const settings = new Map<OptionName, RawSetting>();
  for (const name of OPTION_NAMES) {
    const variable = environmentName(name);
    const value = flags[name];
    const words = env[variable] ?? '';
    if (value !== undefined) settings.set(name, { source: `--${name}`, value });
    else if (words !== '')
      settings.set(name, {
        source: variable,
        value: optionOf(name).repeatable ? words.split(',').filter((part) => part.trim() !== '') : words,
      });
  }
  return settings;
}

/** Lists unknown variables with our prefix, except those that Kubernetes sets for a service named flotilla-server. */
function strayVariables(environment: Environment): string[] {
  const known = new Set(OPTION_NAMES.map(environmentName));
  return Object.keys(environment).filter(
    (name) =>
      name.startsWith(ENVIRONMENT_PREFIX) &&
      !known.has(name) &&
      !/^(SERVICE|PORT)_/.test(name.slice(ENVIRONMENT_PREFIX.length)),
  );
}

/** Ignoring a misspelled variable could start the node without its key or backup. Others may be for a later release. */
function misspelledVariables(environment: Environment): string[] {
  return strayVariables(environment).flatMap((name) => {
    const intended = OPTION_NAMES.map(environmentName).find((known) => isTypo(name, known));
    if (intended === undefined || !environment[name] || environment[intended]) return [];
    return [`${name} is not a known setting; did you mean ${intended}?`];
  });
}

/**
 * Warns about variables that lack the `_SERVER` part of the prefix. A tcp:// URL is ignored, because Kubernetes sets
 * FLOTILLA_PORT to one for a service named flotilla.
 */
function unprefixedWarnings(environment: Environment): string[] {
  return OPTION_NAMES.map(environmentName).flatMap((name) => {
    const short = name.replace('_SERVER', '');
    const value = environment[short];
    return value && !value.startsWith('tcp://') && !environment[name] ? [`${short} has no effect; use ${name}`] : [];
  });
}

/** Parses all settings. The result is complete only if nothing was added to `problems`. */
function valuesOf(settings: Settings, problems: string[]): Values {
  const values: Partial<Record<OptionName, unknown>> = {};
  for (const name of OPTION_NAMES) {
    const written = settings.get(name);
    try {
      if (written?.value === null) throw new Error('the value is missing');
      if (!acceptsSecret(name, written?.value)) requireNoSecret(name, written?.value);
      values[name] = READERS[name](written === undefined ? optionOf(name).default : written.value);
    } catch (error) {
      problems.push(`${sourceOf(written, name)}: ${messageOf(error)}${hintFor(written)}`);
    }
  }
  return values as Values;
}

function acceptsSecret(name: OptionName, value: unknown): boolean {
  return name === 'tls-cert' || name === 'tls-key' ? isPem(value) : name === 'cluster-key' || name === 'backup-key';
}

/** A secret can be a valid path, host or stream name, and would then appear in directory listings or DNS queries. */
function requireNoSecret(name: OptionName, value: unknown): void {
  if (![value].flat().some((each) => typeof each === 'string' && containsSecret(each))) return;
  const { argument = 'true or false' } = optionOf(name);
  const expected = argument === 'FILE' ? 'the path of a file, not its contents' : argument;
  throw new Error(`the value looks like a secret, so it is not shown; specify ${expected}`);
}

/** Kubernetes sets `<SERVICE>_PORT` to a tcp:// URL for every service, which can collide with our variable. */
function hintFor(written: RawSetting | undefined): string {
  return typeof written?.value === 'string' && written.value.startsWith('tcp://')
    ? '; Kubernetes sets this for a service named flotilla-server: give it another name, or set ' +
        'enableServiceLinks: false'
    : '';
}

function sourceOf(written: RawSetting | undefined, name: OptionName): string {
  return written?.source ?? `--${name}`;
}

/** Finds conflicts between settings that are individually valid. */
function conflictsOf(values: Values, settings: Settings): string[] {
  const { port, host: bound, advertise, 'http-port': httpPort } = values;
  const { 'election-timeout': electionMs, 'heartbeat-interval': heartbeatMs } = values;
  const source = (name: OptionName): string => sourceOf(settings.get(name), name);
  return messagesOf(settings, [
    [
      values['peer-addr'].length > 0 && values['actor-id'] === undefined,
      'peer-addr',
      `a node with peers needs an actor id; add --actor-id, 1 to ${LIMITS.actorIdMax}, unique in the cluster`,
    ],
    [
      !isLoopback(bound) && values.insecure !== true && values['cluster-key'].length === 0,
      'host',
      `${bound} can be reached from other machines, and without a key nothing is encrypted or authenticated; ` +
        'add --cluster-key FILE (create one with flotilla keygen), leave --host at 127.0.0.1, or add --insecure ' +
        'if everyone on the network is trusted to read and write',
    ],
    [
      values['tls-cert'] !== undefined && values['tls-key'] === undefined,
      'tls-cert',
      'the certificate requires a private key; add --tls-key FILE',
    ],
    [
      values['tls-key'] !== undefined && values['tls-cert'] === undefined,
      'tls-key',
      'the private key requires a certificate; add --tls-cert FILE',
    ],
    [
      values['tls-cert'] !== undefined && values['cluster-key'].length === 0,
      'tls-cert',
      'a cluster key is required to authenticate nodes and clients; add --cluster-key FILE',
    ],
    [
      advertise === undefined && isWildcard(bound),
      'host',
      `cannot advertise ${bound}; add --advertise HOST:PORT with an address that other machines can reach`,
    ],
    [
      advertise !== undefined && isWildcard(advertise.host),
      'advertise',
      `other machines cannot connect to ${advertise?.host}; specify an address of this machine`,
    ],
    [
      httpPort === undefined && port + HTTP_PORT_OFFSET > PORT_MAX,
      'port',
      `${port} + ${HTTP_PORT_OFFSET} is not a valid HTTP port; add --http-port PORT, or --http-port 0 to disable HTTP`,
    ],
    [
      httpPort !== undefined && httpPort !== 0 && httpPort === port,
      'http-port',
      `${httpPort} is already the gRPC port; choose another`,
    ],
    [
      electionMs < HEARTBEATS_PER_ELECTION_TIMEOUT * heartbeatMs,
      'election-timeout',
      `${electionMs}ms must be at least ${HEARTBEATS_PER_ELECTION_TIMEOUT} heartbeat intervals, ` +
        `but ${source('heartbeat-interval')} is ${heartbeatMs}ms; raise the timeout or lower the interval`,
    ],
  ]);
}

function proxyConflictsOf(values: Values, settings: Settings): string[] {
  const isBehindProxy = values['behind-proxy'].length > 0;
  const hasNoKey = values['cluster-key'].length === 0;
  const needsKey = 'nobody is authenticated without a cluster key; add --cluster-key (create one with flotilla keygen)';
  return messagesOf(settings, [
    [isBehindProxy && hasNoKey, 'behind-proxy', needsKey],
    [values['initial-admin-password'] !== undefined && hasNoKey, 'initial-admin-password', needsKey],
    [isBehindProxy && httpPortOf(values) === undefined, 'behind-proxy', 'the proxy needs a port; set --http-port'],
  ]);
}

type Conflict = readonly [holds: boolean, option: OptionName, why: string];

function messagesOf(settings: Settings, conflicts: readonly Conflict[]): string[] {
  return conflicts.filter(([holds]) => holds).map(([, name, why]) => `${sourceOf(settings.get(name), name)}: ${why}`);
}

/** An operator who sets any backup option expects a backup. */
function backupConflictsOf(settings: Settings): string[] {
  if (settings.has('backup-url')) return [];
  return [...settings]
    .filter(([name]) => optionOf(name).group === 'Backup')
    .map(([, { source }]) => `${source}: nothing is backed up without a URL; add --backup-url`);
}

function configOf(values: Values, env: ConfigInput['env']): Omit<ServerConfig, 'clusterKeys' | 'ownCertificate'> {
  const { port, host: boundHost, 'initial-admin-password': adminPassword } = values;
  const advertise = values.advertise ?? { host: boundHost, port };
  const logFile = values['log-dest'];
  return {
    actor: values['actor-id'] ?? actorId(1),
    host: boundHost,
    port,
    advertise,
    httpPort: httpPortOf(values),
    insecure: values.insecure ?? false,
    ...(values['behind-proxy'].length > 0 && { proxyNetworks: values['behind-proxy'] }),
    ...(adminPassword !== undefined && { initialAdminPassword: () => adminPassword }),
    maxTokenAgeMs: values['max-token-age'],
    rateLimits: values['rate-limit'],
    console: values['no-console'] !== true,
    metricsPublic: values['metrics-public'] ?? false,
    measuredStreams: values['metrics-streams'],
    corsOrigins: values['cors-origin'],
    webhooks: values['no-webhooks'] !== true,
    webhookNetworks: values['webhook-allow'],
    peerAddresses: values['peer-addr'],
    electionTimeoutMs: values['election-timeout'],
    heartbeatIntervalMs: values['heartbeat-interval'],
    threads: values.threads,
    watchdogTimeoutMs: values['watchdog-timeout'] === 0 ? undefined : values['watchdog-timeout'],
    replaceAfterMs: values['replace-after'] === 0 ? undefined : values['replace-after'],
    dataDirectory: resolve(values['data-dir']),
    ...(values.original === true && { isOriginal: true }),
    ...(values['backup-url'] === NO_BACKUP && { declinesBackup: true }),
    cacheBytes: values['max-cache-memory'],
    segmentBytes: values['segment-bytes'] ?? defaultSegmentBytes(values['max-cache-memory']),
    minFreeBytes: values['min-free-space'],
    purgeDelayMs: values['purge-delay'],
    eventDataBytes: values['max-event-bytes'],
    retention: plainSettings({
      ...(values['max-events'] === undefined ? {} : { maxEvents: values['max-events'] }),
      ...(values['max-bytes'] === undefined ? {} : { maxBytes: values['max-bytes'] }),
      ...(values['max-age'] === undefined ? {} : { maxAgeMs: values['max-age'] }),
      ...(values['keep-unfinished'] !== undefined && { keepUnfinished: values['keep-unfinished'] }),
    }),
    logLevels: values.log,
    logDestination: logFile === undefined ? { kind: 'stdout' } : { kind: 'file', path: resolve(logFile) },
    statusLog: values['status-log'],
    warnings: [
      ...strayVariables(env).map((name) => `${name} is not a known setting and has no effect`),
      ...unprefixedWarnings(env),
      ...reachWarnings(advertise, values['peer-addr']),
    ],
  };
}

/** The HTTP port defaults to an offset from the gRPC port. If that is 0 (any free port), HTTP is off by default. */
function httpPortOf({ port, 'http-port': httpPort }: Values): number | undefined {
  const resolved = httpPort ?? (port === 0 ? 0 : port + HTTP_PORT_OFFSET);
  return resolved === 0 ? undefined : resolved;
}

function reachWarnings(advertise: Address, peers: readonly string[]): string[] {
  const remote = peers.find((peer) => !isLoopback(parseAddress(peer).host));
  if (remote === undefined || !isLoopback(advertise.host)) return [];
  return [
    `${remote} may be another machine, which can't reach this node at ${formatAddress(advertise)}; ` +
      'see --host and --advertise',
  ];
}
