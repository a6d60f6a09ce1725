import { OLDEST_SUPPORTED, VERSION_9 } from '../base/index.ts';

/** Something that older nodes lack, or would silently ignore. */
export interface Feature {
  /** The cluster version that added it. */
  readonly version: number;
  /** Its name in the UPGRADE_NEEDED message. */
  readonly name: string;
  /** Whether a request uses the feature, if its operation lists it in `requires`. Default: every request does. */
  readonly usedBy?: (request: never) => boolean;
}

/**
 * The version that every request for a stream, and all of a stream's background work, waits for (ADR 13). A member that
 * does not support it is refused.
 */
export const BASELINE: Feature = { version: OLDEST_SUPPORTED.clusterVersion, name: 'serving streams' };

/** A value of the protocol's enum, which this layer cannot import. */
const KEEP_UNFINISHED_DEFAULT = 3;

/** A client has the protocol's form of these settings, and a node has the service's. */
export interface QueueRequest {
  readonly priorities?: readonly unknown[] | { readonly filters: readonly unknown[] } | null | undefined;
  readonly fairness?: { readonly by?: unknown } | null | undefined;
}

/** What the last release would reject, ignore or misread. The next release deletes these entries. */
export const FEATURES = {
  // Retention of jobs
  keptJobs: {
    version: VERSION_9,
    name: 'keeping unfinished jobs by default',
    // A client has the protocol's form of the request, and a node has the service's.
    usedBy: (request: Partial<Record<'settings' | 'changes', { readonly keepUnfinished?: unknown }>>): boolean => {
      const { keepUnfinished } = request.settings ?? request.changes ?? {};
      return keepUnfinished === null || keepUnfinished === KEEP_UNFINISHED_DEFAULT;
    },
  },

  // Indexes
  indexCopies: { version: VERSION_9, name: 'copying an index from a peer' },

  // Leases
  lateRecords: { version: VERSION_9, name: 'recording a worker at its first renewal' },
  absenceCountdown: { version: VERSION_9, name: 'committing the wait for an absent worker' },

  // Single jobs
  cancelledScheduledJobs: { version: VERSION_9, name: 'cancelling a scheduled job for one consumer group' },
  jobFailures: { version: VERSION_9, name: 'storing the failures of jobs' },
  droppedJobs: { version: VERSION_9, name: 'reporting a dropped job as cancelled' },
  cancellationMetadata: {
    version: VERSION_9,
    name: 'cancelling a job with metadata',
    usedBy: ({ metadata }: { readonly metadata?: ReadonlyMap<string, string> }) => (metadata?.size ?? 0) > 0,
  },

  // Enqueueing
  enqueue: { version: VERSION_9, name: 'enqueueing jobs' },

  // Outcomes of jobs
  awaitedJobs: { version: VERSION_9, name: 'waiting for a job' },

  // Priorities and fairness
  jobQueues: {
    version: VERSION_9,
    name: 'a consumer group or webhook with priorities or fairness',
    usedBy: ({ settings }: { readonly settings?: QueueRequest | undefined }): boolean => {
      const { priorities, fairness } = settings ?? {};
      const filters = priorities && 'filters' in priorities ? priorities.filters : priorities;
      return Boolean(filters?.length || fairness?.by);
    },
  },

  // Selections and settings
  guardedDots: { version: VERSION_9, name: 'refusing events that a stored glob would overlook' },

  // Rules and history
  derivedTags: { version: VERSION_9, name: 'checking for untagged events with a condition' },
  streamHistory: {
    version: VERSION_9,
    name: 'the stream setting "history"',
    usedBy: (request: Partial<Record<'settings' | 'changes', { readonly history?: string }>>): boolean =>
      Boolean((request.settings ?? request.changes)?.history),
  },

  // Catching up
  logCopies: { version: VERSION_9, name: 'copying a log in bulk' },

  // Webhooks and copies
} as const satisfies Record<string, Feature>;

/** Whether a cluster version includes a feature. UNKNOWN_VERSION includes none. */
export function versionHas(version: number, feature: Feature): boolean {
  return version >= feature.version;
}
