/** Projections and aggregate snapshots, as released. */

import type { FilterTerms } from '../../../wire/index.js';
import type { Call } from './calls.js';
import type { StoredFilter } from './reads.js';

export interface ProjectionUseCases {
  readonly acquire: Call<AcquireProjectionRequest, ProjectionStatus>;
  readonly update: Call<UpdateProjectionRequest, ProjectionStatus>;
  readonly show: Call<{ stream: string; name: string; waitFor: string }, ProjectionStatus>;
  readonly list: Call<{ stream: string }, ProjectionStatus[]>;
  readonly reset: Call<ResetProjectionRequest, void>;
  readonly skip: Call<{ stream: string; name: string; eventId: string }, string>;
  readonly setFilter: Call<{ stream: string; name: string; filter: Filter | undefined }, void>;
  readonly delete: Call<{ stream: string; name: string }, void>;
}

export interface AggregateUseCases {
  readonly saveSnapshot: Call<NewSnapshot, ('saved' | 'superseded' | 'over-limit' | 'outdated') | undefined>;
  readonly discardSnapshots: Call<{ readonly stream: string }, void>;
}

interface AcquireProjectionRequest {
  readonly filter: FilterTerms | undefined;
  readonly growFilter?: boolean | undefined;
  readonly joinedGeneration?: number | undefined;
  stream: string;
  name: string;
  create: boolean;
  instance: string;
  leaseMs: number;
}

interface ProjectionStatus {
  readonly endCounter: number;
  readonly details?: ProjectionDetails | undefined;
  readonly health?: ProjectionHealth | undefined;
  readonly incarnation: string;
  readonly checkpoint: string;
  readonly name: string;
  readonly filter: StoredFilter;
  readonly generation: number;
  readonly pending: '' | 'create' | 'rebuild' | 'seek';
  readonly instance: string;
  readonly leaseMs: number;
  readonly epoch: number;
}

interface ProjectionDetails {
  failure: ProjectionFailure | undefined;
  skipped: string[];
  firstCounter: number;
  resumableCounter: number;
  acceptsGap: boolean;
  baseGeneration: number;
  isMismatched: boolean;
  missedEvent: string;
}

interface ProjectionFailure {
  message: string;
  eventId: string;
  sinceMs: number;
  lastMs: number;
  attempts: number;
}

interface ProjectionHealth {
  readonly state: 'running' | 'mismatched' | 'events-missing' | 'failing' | 'not-started' | 'stopped' | 'rebuilding';
  readonly lag: number;
  readonly stalledMs: number;
  readonly rebuild: { readonly done: number; readonly total: number } | undefined;
  readonly batch: RunningBatch | undefined;
}

interface RunningBatch {
  readonly firstId: string;
  readonly events: number;
  readonly runningMs: number;
}

interface UpdateProjectionRequest {
  readonly commit: CheckpointCommit | undefined;
  readonly failure?: { message: string; eventId: string; through: string; isMismatch: boolean } | undefined;
  readonly batch?: { firstId: string; events: number; runningMs: number } | undefined;
  stream: string;
  name: string;
  instance: string;
  epoch: number;
  release: boolean;
}

interface CheckpointCommit {
  readonly isStart?: boolean | undefined;
  checkpoint: string;
  expected: string;
}

interface ResetProjectionRequest {
  readonly filter: FilterTerms | undefined;
  readonly growFilter?: boolean | undefined;
  stream: string;
  name: string;
  startAfter: string;
  allowPartial: boolean;
}

interface Filter {
  globs: string[];
  exclude: string[];
  types: string[];
  where: string[];
  ignoreCase: boolean;
  tags: string[];
  anyOf: FilterItem[];
  subtrees: string[];
  templates: string[];
}

interface FilterItem {
  globs: string[];
  types: string[];
  tags: string[];
  subtrees: string[];
  templates: string[];
}

interface NewSnapshot {
  readonly incarnation: string;
  readonly firstCounter: number;
  readonly lastId: string;
  readonly state: Uint8Array;
  readonly snapshotGeneration?: number;
  readonly stream: string;
  readonly snapshotKey: string;
  readonly globs: readonly string[];
  readonly filter?: FilterTerms | undefined;
}
