import { isTypo } from '../../codecs/index.ts';

/** The names that the CLI, the HTTP API and other systems use for each option. */
const SYNONYMS: Readonly<Record<string, string>> = {
  ackTimeoutMs: 'timeout ackWait ackDeadline visibilityTimeout lease',
  actions: 'allow role',
  after: 'afterId startAfter since from cursor position offset',
  afterMs: 'delay backoff wait retryAfter timeout',
  anyOf: 'or items',
  apiKey: 'key secret auth credential',
  asOf: 'until occurredUntil endAt',
  backoffMaxMs: 'maxBackoff maxDelay',
  backoffMs: 'retryDelay delay',
  backwards: 'reverse reversed desc descending direction order sort',
  ca: 'caCert caFile rootCert tls ssl',
  compression: 'compress compressed compressionType codec gzip',
  concurrency: 'parallel parallelism worker maxConcurrency maxInFlight',
  consistency: 'consistent confirmed linearizable',
  contentType: 'mimeType mediaType dataContentType',
  cron: 'pattern expression',
  data: 'payload body value message content json text dataBase64',
  deadLetters: 'dlq violationPolicy',
  deliverAt: 'runAt scheduledAt notBefore dueAt',
  depth: 'maxDepth level',
  dryRun: 'dry preview simulate',
  endAt: 'end to toId through',
  endBefore: 'before beforeId',
  exclude: 'except ignore not excludeGlob',
  expectLast: 'expectedLast expectedVersion expectVersion expectedRevision expectedId ifMatch ifLast lastId',
  expectNone: 'ifNone ifNoneMatch ifNotExists expect expectEmpty condition appendCondition unique',
  glob: 'namespace ns pattern prefix topic subject path match include filter',
  groups: 'consumerGroup subscription queue',
  hosts: 'hostname port address endpoint server node broker',
  ignoreCase: 'caseInsensitive caseSensitive',
  lifetimeMs: 'ttl expires expiresIn expiresAt expiry expiration maxAge duration',
  limit: 'max count maxCount maxEvents maxResults take first top size pageSize',
  maxAgeMs: 'retention ttl age',
  maxBytes: 'maxSize retentionBytes size',
  maxDeliveries: 'maxDeliver maxAttempts maxRetries attempts retries',
  maxEvents: 'maxCount maxMessages maxMsgs maxLen maxLength limit',
  maxInFlight: 'maxAckPending prefetch concurrency',
  maxPerMinute: 'rate rateLimit',
  metadata: 'meta header attribute properties',
  namespace: 'ns topic subject path',
  namespaces: 'glob pattern prefix path topic',
  onFailure: 'onError',
  order: 'ordered ordering',
  overlapMs: 'grace gracePeriod',
  parentId: 'parent causationId causedBy',
  permissions: 'allow scope grant role action stream namespace',
  rateLimit: 'rate limiter throttle maxPerMinute maxPerSecond',
  rateLimits: 'rate limit',
  replicas: 'replication replicationFactor',
  signal: 'abort abortSignal',
  since: 'startTime fromTime',
  start: 'from fromNow fromBeginning startAfter startAt startFrom since after position offset',
  startAfter: 'after afterId from fromId start startFrom cursor offset position lastEventId',
  stream: 'streamName',
  streams: 'on',
  tags: 'label',
  tail: 'follow live watch',
  token: 'accessToken bearer jwt',
  timeZone: 'tz zone',
  type: 'eventType kind',
  types: 'eventType kind',
  until: 'endTime toTime',
  up: 'ancestor parent',
  url: 'uri dsn connectionString connectionUrl connectionUri',
  user: 'username name login',
  where: 'condition query predicate metadata',
};

/** Normalizes a name by removing case, separators, plurals and time units. */
function stemOf(name: string): string {
  return name
    .replace(/(?:Ms|Millis|Secs?|Seconds|Minutes|Hours|Days|_ms)$/, '')
    .toLowerCase()
    .replace(/[-_]|s$/g, '');
}

/** Returns the option among `names` that an unknown key was probably meant to be. */
export function intendedOption(key: string, names: readonly string[]): string | undefined {
  const stem = stemOf(key);
  return (
    names.find((name) => stemOf(name) === stem) ??
    names.find((name) => SYNONYMS[name]?.split(' ').some((synonym) => stemOf(synonym) === stem)) ??
    names.find((name) => isTypo(stem, stemOf(name)) || isTypo(key.toLowerCase(), name.toLowerCase()))
  );
}

/** Whether a key was probably meant to be a template's parameter, as `tenantId` for `tenant` or the reverse. */
export function isNearParameter(key: string, name: string): boolean {
  const entityOf = (each: string): string => stemOf(each).replace(/(?<=.)(?:uuid|id|key|name|slug|code)$/, '');
  return isTypo(entityOf(key), entityOf(name)) || isTypo(stemOf(key), stemOf(name));
}
