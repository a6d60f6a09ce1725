/** Reads, channels, traces and scheduled events, as released. */

import type { LogIndex } from '../../../base/index.js';
import type { EventId } from '../../../event/index.js';
import type { FilterTerms } from '../../../wire/index.js';
import type { NewEvent, QueryItem } from './appends.js';
import type { Call, IteratedCall } from './calls.js';

export interface ChannelUseCases {
  readonly create: Call<NewChannel, Channel>;
  readonly delete: Call<ChannelName, void>;
  readonly show: Call<ChannelName, Channel>;
  readonly list: Call<{ readonly stream: string }, readonly Channel[]>;
}

export interface ScheduleUseCases {
  readonly list: Call<ScheduleRequest, ScheduledPage>;
  readonly show: Call<CancelRequest, 'pending' | 'due' | 'cancelled'>;
  readonly cancel: Call<CancelRequest, void>;
}

export interface TraceUseCases {
  readonly trace: IteratedCall<TraceRequest, { readonly events: readonly TracedEvent[]; readonly truncated: boolean }>;
}

/** `Required` removes `undefined` from these fields unless a program sets `exactOptionalPropertyTypes`. */
export interface Event extends Required<Pick<NewEvent, 'parentId' | 'type' | 'contentType' | 'metadata'>> {
  readonly id: EventId;
  readonly namespace: string;
  readonly data: Uint8Array;
  readonly tags?: readonly string[] | undefined;
  readonly timestampMs: number;
  readonly deliverAt?: number | undefined;
}

export interface ReadRequest {
  readonly stream: string;
  readonly incarnation?: string;
  readonly filter?: FilterTerms;
  readonly channel?: string;
  readonly startAfter?: string;
  readonly startAt?: string;
  readonly endBefore?: string;
  readonly endAt?: string;
  readonly sinceMs?: number | undefined;
  readonly untilMs?: number | undefined;
  readonly backwards?: boolean;
  readonly limit?: number;
  readonly last?: number;
  readonly latest?: boolean;
  readonly tail?: boolean;
  readonly fromNow?: boolean;
  readonly consistency?: 'default' | 'confirmed' | 'local';
  readonly nonDurable?: boolean;
  readonly checkpoints?: boolean;
  readonly packed?: boolean;
  readonly rows?: boolean;
  readonly listTargets?: boolean;
  readonly spread?: { readonly minCounter: number } | undefined;
  readonly snapshotKey?: string;
}

export type ReadPart =
  | ReadStarted
  | { readonly kind: 'events'; readonly events: readonly Event[] }
  | { readonly kind: 'batches'; readonly batches: readonly Uint8Array[] }
  | { readonly kind: 'gathered'; readonly gathered: readonly Uint8Array[] }
  | { readonly kind: 'rows'; readonly rows: Uint8Array }
  | { readonly kind: 'caught-up' }
  | { readonly kind: 'checkpoint'; readonly id: EventId }
  | { readonly kind: 'non-durable'; readonly events: readonly Omit<Event, 'id'>[]; readonly dropped: number };

interface ReadStarted {
  readonly kind: 'started';
  readonly incarnation: string;
  readonly endId: EventId | undefined;
  readonly confirmed: boolean;
  readonly firstCounter?: number;
  readonly erasureGeneration?: number;
  readonly snapshot?: SnapshotStart;
  readonly targets?: ReadTargets;
}

interface SnapshotStart {
  readonly found: AggregateSnapshot | undefined;
  readonly maySave: boolean;
  readonly generation?: number;
}

interface AggregateSnapshot {
  readonly key: Uint8Array;
  readonly firstCounter: number;
  readonly lastId: EventId;
  readonly lastIndex: LogIndex;
  readonly state: Uint8Array;
  readonly account?: string | undefined;
}

interface ReadTargets {
  readonly replicas: readonly string[];
  readonly isLeader: boolean;
  readonly isBusy: boolean;
}

export interface StoredFilter {
  readonly globs: readonly string[];
  readonly exclude: readonly string[];
  readonly types: readonly string[];
  readonly where: readonly string[];
  readonly ignoreCase: boolean;
  readonly anyOf?: readonly QueryItem[] | undefined;
  readonly tags?: readonly string[] | undefined;
  readonly subtrees?: readonly string[] | undefined;
  readonly templates?: readonly string[] | undefined;
}

interface NewChannel {
  readonly filter?: FilterTerms | undefined;
  readonly stream: string;
  readonly name: string;
}

interface Channel {
  readonly name: string;
  readonly filter: StoredFilter;
  readonly madeAt: LogIndex;
}

interface ChannelName {
  readonly stream: string;
  readonly name: string;
}

interface ScheduleRequest {
  readonly stream: string;
  readonly globs?: readonly string[] | undefined;
  readonly limit?: number | undefined;
  readonly after?: string | undefined;
}

interface ScheduledPage {
  readonly events: readonly Event[];
  readonly next: string | undefined;
  readonly total: number | undefined;
}

interface CancelRequest {
  readonly stream: string;
  readonly id: string;
  readonly incarnation?: string | undefined;
}

interface TraceRequest {
  stream: string;
  id: string;
  up?: boolean;
  depth?: number;
  limit?: number;
  incarnation?: string;
}

interface TracedEvent extends Pick<Event, 'id' | 'parentId' | 'namespace' | 'type' | 'timestampMs'> {
  readonly depth: number;
}
