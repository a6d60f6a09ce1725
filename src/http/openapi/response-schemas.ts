/** Response schemas, which define both the OpenAPI document and the result types of the routes. */
import {
  ACTIONS,
  GROUP_ORDERS,
  GROUP_SETTING_NAMES,
  JOB_REASONS,
  JOB_STATES,
  LISTED_JOB_STATES,
  mapSettings,
  PROJECTION_STATES,
  RECURRING_PAUSES,
  SHARED_SETTING_NAMES,
  TENANT_LIMITS,
} from '../../base/index.ts';
import { UNDELIVERABLE, WEBHOOK_FORMATS } from '../../state-machines/stream/index.ts';
import { EVENT, UNTIMED_EVENT } from './event-json-schema.ts';
import { ANY_OF, SUBTREES, TAGS, TEMPLATES } from './query-schemas.ts';
import type { Schema } from './schema.ts';

type Keys = Readonly<Record<string, Schema>>;

interface ObjectSchema<Always, Sometimes> {
  readonly type: 'object';
  readonly properties: Always & Sometimes;
  readonly required: readonly (keyof Always & string)[];
}

interface ListSchema<Item> {
  readonly type: 'array';
  readonly items: Item;
}

interface Described<Type> {
  readonly type: Type;
  readonly description: string;
}

export function object<const Always extends Keys, const Sometimes extends Keys = Record<never, never>>(
  always: Always,
  sometimes = {} as Sometimes,
): NoInfer<ObjectSchema<Always, Sometimes>> {
  return { type: 'object', properties: { ...always, ...sometimes }, required: Object.keys(always) };
}

export const listOf = <const Item extends Schema>(items: Item): ListSchema<Item> => ({ type: 'array', items });
const text = (description: string): Described<'string'> => ({ type: 'string', description });
const count = (description: string): Described<'integer'> => ({ type: 'integer', description });

const TEXT = { type: 'string' } as const;
const TEXTS = listOf(TEXT);
const COUNT = { type: 'integer' } as const;
const FLAG = { type: 'boolean' } as const;
const ID = text('25-digit event id');
const TIME = text('ISO 8601, UTC');
const INCARNATION = text('changes when the stream is recreated, restored or recovered');
const SECRET = text('returned only once');
const NEXT = text('path of the next page; absent on the last page');
const ORDER = { type: 'string', enum: GROUP_ORDERS } as const;
const FILTER = object(
  { globs: TEXTS, exclude: TEXTS, types: TEXTS, where: TEXTS, ignoreCase: FLAG },
  { tags: TAGS, anyOf: ANY_OF, subtrees: SUBTREES, templates: TEMPLATES, skipDotted: FLAG },
);

export function page<Name extends string, Item extends Schema>(
  name: Name,
  item: Item,
): ObjectSchema<Record<Name, ListSchema<Item>>, { readonly next: typeof NEXT }> {
  return object({ [name]: listOf(item) } as Record<Name, ListSchema<Item>>, { next: NEXT });
}

export const NOTHING = object({});

// Failures

const FAILURE = { status: COUNT, code: text('see docs/reference/errors.md'), detail: TEXT };
const HINTS = {
  expired: listOf(count('delivery id that expired; the other answers were applied')),
  leader: text('gRPC address of the leader (HOST:PORT)'),
  reason: text('narrows down the cause for some codes; see docs/reference/errors.md'),
  retryAfterMs: count('time to wait before the rate limit allows a retry'),
};

export const PROBLEM: Schema = { ...object({ type: TEXT, title: TEXT, ...FAILURE }, HINTS), description: 'RFC 9457' };

// Events

export const RECEIPT = object(
  { firstId: ID, lastId: ID, count: COUNT, term: COUNT, logIndex: COUNT, incarnation: INCARNATION },
  {
    deadLetters: listOf(count('zero-based position in the batch')),
    replicas: count('number of replicas that had fsynced the batch when it was committed'),
  },
);
export const ENQUEUED = object(
  {
    id: ID,
    isDuplicate: FLAG,
    firstId: ID,
    lastId: ID,
    count: COUNT,
    term: COUNT,
    logIndex: COUNT,
    incarnation: INCARNATION,
  },
  { deadLetters: RECEIPT.properties.deadLetters, replicas: RECEIPT.properties.replicas },
);
/** Empty unless the acknowledgement has events. */
export const ACKNOWLEDGED = object({}, RECEIPT.properties);
export const PUBLISHED = object({ nodes: count('number of nodes with a subscriber for the non-durable events') });
export const APPENDED = {
  anyOf: [RECEIPT, PUBLISHED],
} as const;

export const APPENDED_LINE = {
  anyOf: [object({ line: COUNT, id: ID }, { isDeadLetter: FLAG }), object(FAILURE, { line: COUNT, ...HINTS })],
} as const;

const EVENT_PAGING = {
  next: NEXT,
  total: COUNT,
  erasureGeneration: count('for the condition of an append that is based on this page'),
};
export const EVENTS = object({ events: listOf(EVENT), incarnation: INCARNATION }, EVENT_PAGING);
/** The fields of `EVENTS` that follow the streamed list. */
export const EVENTS_END = object({ incarnation: INCARNATION }, EVENT_PAGING);

export const SCHEDULED_STATE = object({ state: { type: 'string', enum: ['pending', 'due', 'cancelled'] } });
export const SCHEDULED = object(
  { events: listOf(EVENT) },
  { next: NEXT, total: count('number of pending events; absent if globs or permissions restrict the listing') },
);

export const RECURRING_SCHEDULE = object(
  { name: TEXT, paused: FLAG },
  {
    cron: TEXT,
    timeZone: TEXT,
    everyMs: COUNT,
    event: UNTIMED_EVENT,
    owner: text('key:NAME or user:NAME'),
    pausedReason: { type: 'string', enum: Object.keys(RECURRING_PAUSES) },
    nextRunAt: TIME,
    lastRunAt: TIME,
    lastEventId: ID,
  },
);
export const RECURRING_SCHEDULES = object({ schedules: listOf(RECURRING_SCHEDULE) }, { next: NEXT });

export const TRACED_EVENT = object(
  { id: ID, timestamp: TIME, namespace: TEXT, depth: COUNT },
  { parentId: ID, type: TEXT },
);
export const TRACE = object({
  events: listOf(TRACED_EVENT),
  truncated: FLAG,
});

// Streams

const LIMIT = { type: ['integer', 'null'] } as const;
const TEXT_OR_NONE = { type: ['string', 'null'] } as const;
const LAG = { type: ['integer', 'null'], description: 'lag in log entries; null if no leader is reachable' } as const;

const ANCESTORS = {
  ...listOf(object({ incarnation: TEXT, lastCounter: COUNT, nextCounter: COUNT })),
  description: 'the streams that this one was restored or recovered from; it shares their events up to lastCounter',
} as const;

const RETENTION_HOLD = object(
  {
    group: { ...TEXT_OR_NONE, description: 'the consumer group or webhook; null if the stream has none' },
    eventId: { ...TEXT_OR_NONE, description: 'its oldest unfinished event' },
    state: { ...TEXT_OR_NONE, description: 'unsettled, parked, replaying or missed' },
    events: count('events from that one to the end of the stream'),
    bytes: count('their size'),
  },
  { isWebhook: { ...FLAG, description: 'set if group names a webhook' } },
);

export const STREAM_SUMMARY = object({ name: TEXT, incarnation: INCARNATION, actorIds: listOf(COUNT) });
export const STREAMS = page('streams', STREAM_SUMMARY);

export const STREAM = object(
  {
    name: TEXT,
    incarnation: INCARNATION,
    settings: object(
      {
        maxEvents: LIMIT,
        maxBytes: LIMIT,
        maxAgeMs: LIMIT,
        keepUnfinished: { type: ['boolean', 'null'] },
        schemas: { type: 'object', description: 'JSON Schemas by glob', additionalProperties: {} },
        deadLetters: FLAG,
        writer: TEXT_OR_NONE,
      },
      { history: { type: 'string', enum: ['partial'] } },
    ),
    firstId: TEXT_OR_NONE,
    lastId: TEXT_OR_NONE,
    nextCounter: COUNT,
    events: COUNT,
    storedBytes: count('size on the responding node'),
    beginIndex: count("the responding node's log starts after this index"),
    replicas: listOf(object({ actorId: COUNT, leader: FLAG, voter: FLAG, lag: LAG }, { unreachable: FLAG })),
  },
  {
    snapshots: object({ bytes: count('size of the aggregate snapshots in the log'), maxBytes: LIMIT }),
    retentionHold: RETENTION_HOLD,
    scheduledHoldId: { ...ID, description: 'the pending scheduled event at which retention has stopped' },
    ancestors: ANCESTORS,
  },
);

export const RETENTION_PREVIEW = object({
  deletedEvents: count('events that the changed limits would delete, including erased ones'),
  firstDeletedId: TEXT_OR_NONE,
  lastDeletedId: TEXT_OR_NONE,
  deferredEvents: count('how many of them stay until a pending scheduled event is due or cancelled'),
  heldEvents: count('how many of them stay until unfinished jobs end'),
  heldBy: { ...listOf(TEXT), description: 'the consumer groups and webhooks that have those jobs' },
  retainedEvents: count('events that would remain afterwards'),
  lostJobs: listOf(
    object({
      group: TEXT,
      count: count('unfinished jobs; a lower bound unless isComplete'),
      isComplete: FLAG,
      ids: listOf(ID),
    }),
  ),
});

export const NAMESPACE = object({ namespace: TEXT, count: COUNT, firstId: ID, lastId: ID });
export const NAMESPACES = page('namespaces', NAMESPACE);

export const CHANNEL = object({ name: TEXT, filter: FILTER, madeAt: count('log index at creation') });
export const CHANNELS = page('channels', CHANNEL);

const DEFINITION_TAG = object({
  name: TEXT,
  completeThrough: text('the id up to which stored events have the tag, or empty'),
  pending: FLAG,
  removed: FLAG,
});
export const DEFINITIONS = object({
  definitions: listOf(
    object({
      template: TEXT,
      version: COUNT,
      compatibleSince: COUNT,
      type: TEXT,
      orderBy: text('a prefix of the template, a tag prefix, or empty for the namespace'),
      tags: listOf(DEFINITION_TAG),
    }),
  ),
});

export const IMPORTS = object({
  imports: listOf(
    object({ name: TEXT, cursorJson: text('the cursor as JSON text'), count: COUNT, updatedAt: text('ISO 8601') }),
  ),
});

// Consumer groups and webhooks

const DELIVERING = { filter: FILTER, order: ORDER, ...mapSettings(SHARED_SETTING_NAMES, () => COUNT) };
const ORDER_RULE = object({}, { namespace: text('a template'), tag: text('a tag prefix') });
const RATE_LIMIT = object({ max: COUNT, perMs: COUNT });
const ORDERING = {
  orderBy: listOf(ORDER_RULE),
  priorities: listOf(object({}, FILTER.properties)),
  fairness: object({ by: ORDER_RULE }, { maxInFlight: COUNT, rateLimit: RATE_LIMIT }),
} as const;
const TENANT = object(
  { tenant: text('a namespace or a tag; empty for the jobs without a tenant'), backlog: COUNT, inFlight: COUNT },
  { limitedBy: { type: 'string', enum: TENANT_LIMITS } },
);
const PROGRESS = {
  lag: count('events after the position, matching or not'),
  backlog: count('matching events that are not yet settled'),
  backlogAgeMs: count('age of the oldest event in the backlog'),
  backlogComplete: { ...FLAG, description: 'false while the backlog is still being counted' },
  backlogCountedThrough: count('counter of the last event that the backlog covers'),
  acknowledged: COUNT,
  redelivered: COUNT,
  failing: count('unsettled events with a failed attempt'),
  parked: count('number of parked events'),
  skipped: count('events deleted by retention before processing'),
  parkedLost: count('parked events deleted by retention'),
  releasedKeys: count('ordering keys that those events held'),
};

const WAITS = {
  blockedReason: text('why deliveries wait for disk space, an absent worker or a missing tag'),
  backlogByPriority: listOf(count('the backlog of each priority, and then that of all other jobs')),
  tenants: { ...listOf(TENANT), description: 'the 20 largest, if the caller may read or consume their jobs' },
  tenantCount: count('tenants with a backlog'),
  hasTooManyTenants: { ...FLAG, description: 'further tenants get no turns, because too many have a backlog' },
} as const;

export const GROUP = object(
  {
    name: TEXT,
    settings: object(
      { ...DELIVERING, ...mapSettings(GROUP_SETTING_NAMES, () => COUNT) },
      { ...ORDERING, derivedOrder: FLAG, rateLimit: RATE_LIMIT, holdOnPark: FLAG },
    ),
    generation: count('incremented by each reset'),
    paused: FLAG,
    ...PROGRESS,
    inFlight: COUNT,
    declined: count('events that no connected consumer knows'),
    throttled: count('ready events that wait for the rate limit'),
    postponed: count('events that consumers have postponed'),
    heldKeys: count('ordering keys that parked events hold'),
    missed: count('events that were passed before the filter matched them'),
    missedGlobs: listOf(TEXT),
    members: listOf(object({ address: TEXT, inFlight: COUNT }, { name: TEXT })),
  },
  WAITS,
);
export const GROUPS = page('groups', GROUP);
export const DELIVERY = object({ deliveryId: COUNT, attempt: COUNT, event: EVENT });
export const DELIVERIES = object({ deliveries: listOf(DELIVERY) });
const JOB_KEYS = {
  id: ID,
  namespace: TEXT,
  type: TEXT,
  attempt: count('number of the running attempt, or of the next one'),
  lastError: text('why the event last failed or was declined'),
  consumer: text('name or address of the consumer that holds the event'),
};
const JOB_WAIT = {
  nextTry: TIME,
  reason: { type: 'string', enum: JOB_REASONS, description: 'why a waiting, retrying or declined job is not running' },
  priority: count('with priorities, the index of the first one that matches, or their number if none does'),
  tenant: text('with fairness, a namespace or a tag; empty if the rule does not match the job'),
} as const;
const JOB_STATE = { type: 'string', enum: JOB_STATES } as const;
export const JOB = object(
  {
    ...JOB_KEYS,
    state: { type: 'string', enum: LISTED_JOB_STATES },
    key: text('ordering key; empty with the orders all and none'),
    behind: count('unsettled events that wait for this job; a lower bound unless behindComplete'),
    behindComplete: FLAG,
  },
  JOB_WAIT,
);
export const JOBS = object({ jobs: listOf(JOB) });
const JOB_DETAILS = { ...JOB_WAIT, copyId: text("the id of a parked job's copy, which selects it for a replay") };
export const JOB_INFO = object({ ...JOB_KEYS, state: JOB_STATE }, JOB_DETAILS);
export const WAITING_JOBS = object({ jobs: listOf(JOB_INFO) });
const JOB_FAILURE = object({
  attempt: COUNT,
  at: TIME,
  consumer: TEXT,
  error: text('the message, and then the stack trace, up to 2 KiB in all'),
});
const SINGLE_JOB_KEYS = { ...JOB_KEYS, state: JOB_STATE, failures: listOf(JOB_FAILURE) };
export const SINGLE_JOB = object(SINGLE_JOB_KEYS, JOB_DETAILS);
export const EVENT_JOBS = object({ jobs: listOf(object({ group: TEXT, ...SINGLE_JOB_KEYS }, JOB_DETAILS)) });
export const JOB_RESULT = object({ state: JOB_STATE }, { events: listOf(EVENT) });
export const CANCELLATION = object({ state: JOB_STATE });
export const CHANGED_JOBS = object({ count: COUNT });
export const PARKED_EVENT = object({ event: EVENT, attempts: COUNT, reason: TEXT, copyId: ID, parked: TIME });
export const PARKED = page('parked', PARKED_EVENT);
export const UNPARKED = object({ count: COUNT });

const WEBHOOK_KEYS = {
  name: TEXT,
  url: TEXT,
  pausedFor: text('reason for the pause; empty if running'),
  format: { type: 'string', enum: WEBHOOK_FORMATS },
  timeoutMs: COUNT,
  onUndeliverable: { type: 'string', enum: UNDELIVERABLE },
  maxRedirects: COUNT,
  maxPerMinute: count('request rate limit; 0 for no limit'),
  headerNames: listOf(text('name of a custom request header; values are never returned')),
  uniqueIds: FLAG,
  ...DELIVERING,
  ...PROGRESS,
} as const;

const CREATOR = {
  createdBy: text('such as "API key shop"; shown only to that account and to administrators'),
} as const;

export const WEBHOOK = object(WEBHOOK_KEYS, { ...ORDERING, ...CREATOR, ...WAITS });
export const WEBHOOK_WITH_SECRET = object({ ...WEBHOOK_KEYS, secret: SECRET }, { ...ORDERING, ...CREATOR, ...WAITS });
export const WEBHOOKS = page('webhooks', WEBHOOK);

const ACCOUNT_WEBHOOK = object({ stream: TEXT, name: TEXT, url: TEXT, paused: FLAG });

export const REVOCATION = object(
  {},
  {
    webhooks: listOf(ACCOUNT_WEBHOOK),
    schedules: listOf(object({ stream: TEXT, name: text('a recurring schedule that has stopped') })),
    uncheckedStreams: listOf(text('a stream that did not answer in time, and may have further webhooks')),
  },
);

export const ATTEMPT = object({
  id: text('event id'),
  at: TIME,
  attempt: COUNT,
  tookMs: COUNT,
  status: count('HTTP status; 0 if there was no response'),
  error: TEXT,
  answer: text('first KiB of the response body'),
});
export const ATTEMPTS = object({ deliveries: listOf(ATTEMPT) });

// Projections

export const PROJECTION = object(
  {
    name: TEXT,
    state: { ...text('see docs/guides/projections.md'), enum: PROJECTION_STATES },
    lag: count('events from the first unhandled one on, matching or not'),
    stalledMs: count('time that an unhandled event has waited while the checkpoint did not move'),
    skipped: listOf(text('id of an event that was skipped on request')),
    filter: FILTER,
  },
  {
    checkpoint: text('every matching event up to this id has been handled'),
    instance: text('the active instance'),
    failure: object(
      { since: TIME, last: TIME, attempts: count('failures in a row that the current leader has seen') },
      {
        message: text('absent after a change of leader'),
        stack: text("the frames of the error's stack trace"),
        eventId: text('set once retries have found the event'),
        endsRun: { ...FLAG, description: 'the last failure ended its instance, which does not retry' },
      },
    ),
    rebuild: object({ done: COUNT, total: COUNT }),
    batch: object({ firstId: ID, events: COUNT, runningMs: COUNT }),
    missedEvent: text('first event that the filter came to match after the checkpoint had passed it'),
  },
);
export const PROJECTIONS = page('projections', PROJECTION);
export const SKIPPED_EVENT = object({ eventId: ID });

// Access and the cluster

export const PERMISSION = object(
  {
    actions: listOf({ type: 'string', enum: ACTIONS }),
    streams: TEXTS,
    namespaces: TEXTS,
  },
  { groups: TEXTS },
);
const ACCOUNT_KEYS = { name: TEXT, permissions: listOf(PERMISSION), rateLimits: TEXTS, created: TIME };

export const ACCOUNT = object(ACCOUNT_KEYS);
export const KEY_WITH_SECRET = object({
  ...ACCOUNT_KEYS,
  secret: SECRET,
  url: text('a connection string for this key'),
});
export const CHANGED_KEY = object({ ...ACCOUNT_KEYS, pausedWebhooks: listOf(ACCOUNT_WEBHOOK) });
export const NEW_SECRET = object({ secret: SECRET });
export const KEYS = page('keys', ACCOUNT);
export const USERS = page('users', ACCOUNT);
export const TOKEN = object({ token: TEXT, expires: TIME });

export const QUARANTINED_REPLICA = object({
  stream: text('empty for the cluster metadata, or if the node does not know the name yet'),
  group: count('the Raft group; 0 holds the cluster metadata'),
  state: { ...text('whether a majority has admitted the replacement'), enum: ['waiting', 'catching-up'] },
  reason: text('the corruption that was found'),
  path: text('the directory on the node that holds the quarantined files'),
  sinceMs: count('Unix time in milliseconds'),
});

export const NODE = object({
  actorId: COUNT,
  address: TEXT,
  reachable: FLAG,
  version: TEXT,
  role: { ...text('in the stream "default"'), enum: ['leader', 'follower', 'candidate', 'learner', 'unknown'] },
  term: COUNT,
  commitIndex: COUNT,
  lastIndex: COUNT,
  lag: COUNT,
  streams: COUNT,
  ledStreams: COUNT,
  leaderlessStreams: COUNT,
  storedBytes: COUNT,
  drained: FLAG,
  away: FLAG,
  quarantinedReplicas: listOf(QUARANTINED_REPLICA),
});

export const CLUSTER = object({
  clusterId: TEXT,
  actorId: count('actor id of the responding node'),
  activeVersion: COUNT,
  nodes: listOf(NODE),
});

// Erasures

const ERASED_COUNTS = { events: COUNT, copies: count('parked, dead and due copies of the events') };
const ERASURE_FIELDS = {
  id: COUNT,
  lastIndex: count('log index of its last record'),
  time: TIME,
  account: TEXT,
  reason: TEXT,
  complete: { ...FLAG, description: 'false if it is running or was interrupted' },
};

const BACKUP_PURGE = object({
  url: text('location of the continuous backup'),
  hiddenThrough: count('a restore applies every erasure whose lastIndex is at most this'),
  purgedThrough: count('the same, for the complete erasures whose events are gone from the backup'),
});

export const ERASED = {
  ...object(ERASED_COUNTS, { ...ERASURE_FIELDS, backup: BACKUP_PURGE }),
  description: 'a dry run has only the counts',
} as const;

export const ERASURE = object({ ...ERASURE_FIELDS, ...ERASED_COUNTS });
export const ERASURES = page('erasures', ERASURE);

const REPLICA_PURGE = object(
  {
    actorId: COUNT,
    reachable: FLAG,
    hiddenThrough: count('the replica hides every erasure whose lastIndex is at most this'),
    purgedThrough: count('the same, for the erasures that are gone from its files'),
    processedBytes: count('log bytes that the running purge has read or rewritten'),
    problem: text('why the purge is delayed; empty if it is not'),
  },
  { startsInMs: count('the time until the purge starts, if --purge-delay postpones it') },
);
export const PURGE_PROGRESS = object(
  {
    replicas: listOf(REPLICA_PURGE),
  },
  { backup: BACKUP_PURGE },
);

export const ERASED_RANGES = object(
  { incarnation: INCARNATION, ranges: listOf({ ...listOf(COUNT), description: 'first and last event counter' }) },
  {
    incomplete: { ...FLAG, description: 'retention has deleted the records of earlier erasures' },
    expiredThrough: count('the erasure did not search the events up to this counter, which had expired'),
    ancestors: ANCESTORS,
    next: NEXT,
  },
);

const BACKUP_TIMES = {
  time: text('time of the last backup; absent if there is none'),
  lagMs: count('age of the oldest event that is not backed up, or 0; absent if the cluster has no backups'),
};

export const BACKUP_STATUS = object(
  { streams: listOf(object({ stream: TEXT, lastCounter: COUNT, lastIndex: COUNT }, BACKUP_TIMES)), problems: TEXTS },
  { url: text('location of the continuous backup'), ...BACKUP_TIMES },
);
