import {
  LIMITS,
  namesGroups,
  type Permission,
  VERSION_4,
  VERSION_5,
  VERSION_6,
  VERSION_7,
  VERSION_8,
} from '../base/index.js';
import {
  type ConditionTerms,
  conditionNeedsVersion5,
  hasOccurrences,
  hasTags,
  isQuery,
  type QueryTerms,
} from '../event/index.js';

/** Something that older nodes lack, or would silently ignore. */
export interface Feature {
  /** The cluster version that added it. */
  readonly version: number;
  /** Its name in the UPGRADE_NEEDED message. */
  readonly name: string;
  /** Whether a request uses the feature, if its operation lists it in `requires`. Default: every request does. */
  readonly usedBy?: (request: never) => boolean;
}

/** The parts of an append that can use a feature. Each key is required, so that no caller can forget a new one. */
export interface VersionedAppend {
  readonly body: { readonly body: Uint8Array };
  /** The key, or its hash. */
  readonly idempotencyKey: string | object | undefined;
  readonly contentDigest: number | undefined;
  readonly conditions: readonly ConditionTerms[] | undefined;
}

export interface WebhookRequest {
  readonly settings: { readonly headers?: object | undefined; readonly uniqueIds?: boolean | undefined };
}

export interface FilteredRequest {
  readonly filter?: QueryTerms | undefined;
  readonly settings?: { readonly filter?: QueryTerms | undefined } | undefined;
  readonly snapshotKey?: string | undefined;
}

/** A node checks its own form of the settings, and a client checks the protocol's. */
export interface LimitedGroupRequest {
  readonly settings?: {
    readonly rateLimit?: { readonly max: number } | null | undefined;
    readonly holdOnPark?: boolean | number | undefined;
  };
}

const HOLD_ON_PARK_ON = 1;

/** A node has a stream's settings in `changes` when it updates them. A client has the protocol's form. */
export type RetentionRequest = Partial<Record<'settings' | 'changes', { readonly keepUnfinished?: boolean | number }>>;

const KEEP_UNFINISHED_ON = 1;

export interface AccountRequest {
  readonly permissions: readonly Permission[];
}

/**
 * The version that every request for a stream, and all of a stream's background work, waits for (ADR 13). A member that
 * does not support it is refused.
 */
export const BASELINE: Feature = { version: VERSION_8, name: 'serving streams' };

/** Everything that waits for a cluster version (ADR 13). */
export const FEATURES = {
  // Release 0.2.0
  compression: { version: VERSION_4, name: 'a compressed batch' },
  /** An older leader would ignore `copyIds` and unpark every event. */
  copyIds: {
    version: VERSION_4,
    name: 'selecting parked events by id',
    usedBy: ({ copyIds }: { readonly copyIds?: readonly string[] }) => copyIds !== undefined,
  },
  deferredKeys: { version: VERSION_4, name: 'deferring a blocked ordering key' },
  /** A schema that the validator of earlier releases does not support. */
  extendedSchemas: { version: VERSION_4, name: 'this schema' },
  groupPausing: { version: VERSION_4, name: 'pausing a consumer group' },
  /** An older member would ignore the restriction. */
  groupPermissions: {
    version: VERSION_4,
    name: 'limiting a permission to consumer groups',
    usedBy: ({ permissions }: AccountRequest) => permissions.some(namesGroups),
  },
  latest: {
    version: VERSION_4,
    name: 'latest',
    usedBy: ({ latest }: { readonly latest?: boolean }) => latest === true,
  },
  memberKeys: { version: VERSION_4, name: "recording a member's key" },
  projections: { version: VERSION_4, name: 'a projection' },
  replicaIds: { version: VERSION_4, name: 'replacing a single replica' },
  scheduling: { version: VERSION_4, name: 'scheduled delivery' },
  snapshots: { version: VERSION_4, name: 'an aggregate snapshot' },
  uniqueWebhookIds: {
    version: VERSION_4,
    name: 'a unique webhook id',
    usedBy: ({ settings }: WebhookRequest) => settings.uniqueIds === true,
  },
  webhookHeaders: {
    version: VERSION_4,
    name: 'a custom webhook header',
    usedBy: ({ settings: { headers = {} } }: WebhookRequest) => Object.keys(headers).length > 0,
  },

  // Release 0.3.0
  conditionQueries: {
    version: VERSION_5,
    name: 'a condition with a query',
    usedBy: ({ conditions = [] }: VersionedAppend) => conditions.some(conditionNeedsVersion5),
  },
  erasePermission: {
    version: VERSION_5,
    name: 'the erase permission',
    usedBy: ({ permissions }: AccountRequest) =>
      permissions.some(({ actions }) => actions.some((action) => action.toLowerCase() === 'erase')),
  },
  erasure: { version: VERSION_5, name: 'erasure' },
  filterOrigins: { version: VERSION_5, name: "recording the scope of a filter's author" },
  growingGroups: { version: VERSION_5, name: 'a filter with templates' },
  growingProjections: {
    version: VERSION_5,
    name: 'a projection with growFilter',
    usedBy: ({ growFilter }: { readonly growFilter?: boolean }) => growFilter === true,
  },
  idempotencyKeys: {
    version: VERSION_5,
    name: 'an idempotency key',
    usedBy: ({ idempotencyKey }: Pick<VersionedAppend, 'idempotencyKey'>) => idempotencyKey !== undefined,
  },
  jobs: { version: VERSION_5, name: 'managing the jobs of a consumer group' },
  orderingKeys: {
    version: VERSION_5,
    name: 'an ordering key',
    usedBy: ({ settings }: { readonly settings?: { readonly orderBy?: readonly unknown[] | undefined } }) =>
      Boolean(settings?.orderBy?.length),
  },
  projectionFilterChanges: { version: VERSION_5, name: "changing a projection's filter" },
  projectionSkips: { version: VERSION_5, name: "skipping a projection's event" },
  projectionTracking: { version: VERSION_5, name: "tracking a projection's owner and health" },
  queries: {
    version: VERSION_5,
    name: 'a filter with tags, anyOf, subtrees or templates',
    usedBy: ({ filter, settings, snapshotKey }: FilteredRequest) =>
      isQuery(filter ?? settings?.filter ?? {}) || Boolean(snapshotKey && filter?.types?.length),
  },
  scheduleStates: { version: VERSION_5, name: 'the state of a scheduled event' },
  snapshotAccounts: { version: VERSION_5, name: "recording a snapshot's account" },
  snapshotDiscarding: { version: VERSION_5, name: 'discarding snapshots' },
  spreadReads: { version: VERSION_5, name: 'spreading reads over replicas' },
  taggedEncoding: { version: VERSION_5, name: 'the tagged encoding of forwarded calls' },
  tags: {
    version: VERSION_5,
    name: 'an event with tags',
    usedBy: ({ body }: Partial<VersionedAppend>) => body !== undefined && hasTags(body.body),
  },
  /** A webhook records the accounts that created and changed it. */
  webhookAccounts: {
    version: VERSION_5,
    name: 'pausing the webhooks of an account',
    usedBy: ({ pauseWebhooks }: { readonly pauseWebhooks?: boolean }) => pauseWebhooks === true,
  },

  // Release 0.4.0
  addedTags: { version: VERSION_6, name: 'adding tags to stored events' },
  ancestry: { version: VERSION_6, name: "recording a restored stream's ancestry" },
  contentDigests: {
    version: VERSION_6,
    name: 'an idempotency key with default metadata',
    usedBy: ({ contentDigest }: Partial<VersionedAppend>) => contentDigest !== undefined,
  },
  continuousBackup: { version: VERSION_6, name: 'continuous backup' },
  copyDetection: { version: VERSION_6, name: "detecting a copy of a peer's directory" },
  deferredCheckpoints: { version: VERSION_6, name: "deferring a projection's checkpoint" },
  definitions: { version: VERSION_6, name: 'recording event definitions' },
  /** An older cluster has neither setting, so turning them off needs nothing. */
  deliveryLimits: {
    version: VERSION_6,
    name: 'a consumer group with rateLimit or holdOnPark',
    usedBy: ({ settings: { rateLimit, holdOnPark } = {} }: LimitedGroupRequest) =>
      Boolean(rateLimit?.max) || holdOnPark === true || holdOnPark === HOLD_ON_PARK_ON,
  },
  erasureExpiry: { version: VERSION_6, name: 'expired events in an exported list of erasures' },
  erasureLimit: {
    version: VERSION_6,
    name: 'an erasure with maxEvents',
    usedBy: ({ maxEvents }: { readonly maxEvents?: number | undefined }) => maxEvents !== undefined,
  },
  expectedFiles: { version: VERSION_6, name: "listing a node's files in its identity" },
  filterGrowthFlag: { version: VERSION_6, name: 'recording whether a filter may grow' },
  imports: { version: VERSION_6, name: 'a named import' },
  manyConditions: {
    version: VERSION_6,
    name: `an append with more than ${LIMITS.appendQueries} conditions`,
    usedBy: ({ conditions = [] }: VersionedAppend) => conditions.length > LIMITS.appendQueries,
  },
  missedEvents: { version: VERSION_6, name: 'replaying or dropping missed events' },
  occurrenceFilters: {
    version: VERSION_6,
    name: 'a filter with occurredSince or occurredUntil',
    usedBy: ({ occurred }: { readonly occurred?: object | undefined }) => occurred !== undefined,
  },
  occurrenceTimes: {
    version: VERSION_6,
    name: 'an event with occurredAt',
    usedBy: ({ body }: Partial<VersionedAppend>) => body !== undefined && hasOccurrences(body.body),
  },
  postponing: {
    version: VERSION_6,
    name: 'postponing a delivery',
    usedBy: ({ refused }: { readonly refused: readonly { readonly isPostponed?: boolean | undefined }[] }) =>
      refused.some(({ isPostponed }) => isPostponed),
  },
  recurring: { version: VERSION_6, name: 'a recurring schedule' },
  retentionPreview: { version: VERSION_6, name: 'a dry run of a retention change' },
  scheduleFilters: {
    version: VERSION_6,
    name: 'listing scheduled events by type or tag',
    usedBy: ({ types = [], tags = [] }: Partial<Record<'types' | 'tags', readonly string[] | undefined>>) =>
      types.length + tags.length > 0,
  },
  securedMarker: { version: VERSION_6, name: 'marking a data directory as secured' },
  segmentMerging: { version: VERSION_6, name: 'merging small segments in a purge' },
  utf8KeyHeaders: { version: VERSION_6, name: 'reading an Idempotency-Key header as UTF-8' },
  workerDefinitions: {
    version: VERSION_6,
    name: "recording a worker's definitions",
    usedBy: ({ definitions, replays }: Partial<Record<'definitions' | 'replays', object | undefined>>) =>
      (definitions ?? replays) !== undefined,
  },

  // Release 0.5.0
  anonymousSchedules: { version: VERSION_7, name: 'recording that a schedule was set without a cluster key' },
  deletedHolders: { version: VERSION_7, name: 'recording the members that held a deleted stream' },
  deletedEnds: { version: VERSION_7, name: 'recording the end of a deleted stream for its backup' },
  expiredBacklogs: { version: VERSION_7, name: 'recording how far the losses of deferred keys are counted' },
  expiringReplays: { version: VERSION_7, name: 'recording the replayed events that retention deletes' },
  lossTimes: { version: VERSION_7, name: 'recording when a consumer group lost events to retention' },
  rateUsage: { version: VERSION_7, name: 'recording the used slots of a rate limit' },
  splitIndexRuns: { version: VERSION_7, name: 'index runs of format 3' },
  sparseCheckpoints: { version: VERSION_7, name: 'deleting the checkpoints of old segments' },
  // An earlier node ends the whole session if a call has an unknown method.
  sessionReceipts: { version: VERSION_7, name: 'finding receipts within a session' },
  tagSamples: { version: VERSION_7, name: 'searching for events without a tag' },
  // Earlier releases would take too long to apply the progress of that many jobs.
  unloadedJobs: { version: VERSION_7, name: 'leaving the content of waiting jobs in the log' },
  webhookErrorErasure: { version: VERSION_7, name: 'erasing the errors of webhook attempts' },

  // Release 0.7.0
  /** An older cluster does not have the setting, so turning it off needs nothing. */
  keepUnfinished: {
    version: VERSION_8,
    name: 'a stream with keepUnfinished',
    usedBy: ({ settings, changes = settings }: RetentionRequest) =>
      changes?.keepUnfinished === true || changes?.keepUnfinished === KEEP_UNFINISHED_ON,
  },
  lostParked: { version: VERSION_8, name: 'recording the parked events that retention deletes' },
  singleJobs: { version: VERSION_8, name: 'finding or cancelling a job' },
  // The traces of earlier releases would list such a copy.
  linkedDueCopies: { version: VERSION_8, name: 'due copies with a parent' },
  longJobs: { version: VERSION_8, name: 'leases that survive a change of leader' },
  jsonResponses: { version: VERSION_8, name: 'an acknowledgement with events' },
} as const satisfies Record<string, Feature>;

/** Whether a cluster version includes a feature. UNKNOWN_VERSION includes none. */
export function versionHas(version: number, feature: Feature): boolean {
  return version >= feature.version;
}
