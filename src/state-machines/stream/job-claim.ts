import type { FlotillaError, LogIndex, Term } from '../../base/index.ts';
import type { Proposed } from '../state-machine.ts';
import type { StoredFilter } from './channels.ts';

/** Makes an append enqueue jobs. See JobTerms in proto/flotilla/v1/event.proto. */
export interface JobTerms {
  readonly group: string;
  readonly unique: boolean;
}

export interface JobClaim {
  readonly terms: JobTerms;
  /** Absent on a follower, which only forwards the terms. */
  readonly check?: JobCheck;
}

/** What the leader found in its applied state. */
export interface JobCheck {
  readonly term: Term;
  /** The consumer group's filter and generation, if it exists. */
  readonly filter: StoredFilter | undefined;
  readonly generation: number | undefined;
  readonly refusal?: FlotillaError | undefined;
  readonly search?: JobSearch;
}

/** The search for an unfinished job, which covers the records up to `through`. */
export interface JobSearch {
  readonly namespace: string;
  readonly through: LogIndex;
  readonly found: Proposed | undefined;
}
