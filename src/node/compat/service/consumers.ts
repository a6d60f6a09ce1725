/** Consumer groups and webhooks, as released. */

import type { FlotillaError } from '../../../base/index.js';
import type { EventId } from '../../../event/index.js';
import type { FilterTerms } from '../../../wire/index.js';
import type { NewBatch, Receipt } from './appends.js';
import type { Call, Caller, IteratedCall } from './calls.js';
import type { Event, StoredFilter } from './reads.js';

export interface GroupUseCases {
  readonly create: Call<NewGroup, CreatedGroup>;
  readonly show: Call<GroupName, GroupInfo>;
  readonly list: Call<{ readonly stream: string }, GroupInfo[]>;
  readonly change: Call<
    { readonly settings: NewGroupSettings; readonly stream: string; readonly name: string },
    GroupInfo
  >;
  readonly reset: Call<{ readonly start: GroupStart; readonly stream: string; readonly name: string }, GroupInfo>;
  readonly pause: Call<GroupName, GroupInfo>;
  readonly resume: Call<GroupName, GroupInfo>;
  readonly delete: Call<GroupName, void>;
  readonly pull: Call<
    { readonly stream: string; readonly name: string; readonly limit: number; readonly waitMs: number },
    readonly Delivery[]
  >;
  readonly settle: Call<
    {
      readonly stream: string;
      readonly name: string;
      readonly acknowledged: readonly number[];
      readonly refused: readonly Nack[];
      readonly extended: readonly number[];
      readonly held?: readonly number[] | undefined;
      readonly cancelsCredit?: boolean | undefined;
      readonly report?: AttemptReport | undefined;
    },
    void
  >;
  readonly replay: Call<UnparkRequest, number>;
  readonly drop: Call<UnparkRequest, number>;
  readonly parked: IteratedCall<ParkedRequest, readonly ParkedEvent[]>;
  readonly jobs: JobUseCases;
  consume: (caller: Caller, call: MemberStream) => Promise<void>;
}

interface JobUseCases {
  readonly list: Call<JobsRequest, readonly Job[]>;
  readonly retry: Call<JobSelection, number>;
  readonly park: Call<JobSelection, number>;
}

export interface WebhookUseCases {
  readonly create: Call<NewWebhook, WebhookWithSecret>;
  readonly show: Call<GroupName, WebhookInfo>;
  readonly list: Call<{ readonly stream: string }, WebhookInfo[]>;
  readonly change: Call<
    { readonly settings: WebhookSettings; readonly stream: string; readonly name: string },
    WebhookInfo
  >;
  readonly pause: Call<GroupName, WebhookInfo>;
  readonly resume: Call<GroupName, WebhookInfo>;
  readonly rotateSecret: Call<SecretRotation, WebhookWithSecret>;
  readonly test: Call<GroupName, WebhookAttempt>;
  readonly attempts: Call<
    { readonly limit?: number; readonly stream: string; readonly name: string },
    readonly WebhookAttempt[]
  >;
  readonly delete: Call<GroupName, void>;
  readonly ofAccount: Call<AccountWebhooksRequest, AccountWebhook[]>;
}

interface NewGroup extends GroupName {
  readonly settings: NewGroupSettings;
  readonly start: GroupStart;
  readonly growFilter?: boolean | undefined;
  readonly derivedOrderBy?: readonly OrderRule[] | undefined;
}

interface NewGroupSettings {
  readonly ackTimeoutMs?: number | undefined;
  readonly maxDeliveries?: number | undefined;
  readonly backoffMs?: number | undefined;
  readonly backoffMaxMs?: number | undefined;
  readonly maxInFlight?: number | undefined;
  readonly maxInFlightPerMember?: number | undefined;
  readonly order?: 'namespace' | 'all' | 'none' | undefined;
  readonly orderBy?: readonly OrderRule[] | undefined;
  readonly derivedOrder?: true | undefined;
  readonly filter?: FilterTerms | undefined;
}

interface OrderRule {
  readonly namespace?: string | undefined;
  readonly tag?: string | undefined;
}

type GroupStart =
  | 'end'
  | 'beginning'
  | { readonly after: EventId; readonly incarnation?: string | undefined }
  | { readonly sinceMs: number };

interface CreatedGroup extends GroupInfo {
  readonly missedEvent?: string;
}

interface GroupSettings {
  readonly filter: StoredFilter;
  readonly order: 'namespace' | 'all' | 'none';
  readonly orderBy?: readonly OrderRule[];
  readonly derivedOrder?: true;
  readonly ackTimeoutMs: number;
  readonly maxDeliveries: number;
  readonly backoffMs: number;
  readonly backoffMaxMs: number;
  readonly maxInFlight: number;
  readonly maxInFlightPerMember: number;
}

interface GroupName {
  readonly stream: string;
  readonly name: string;
}

interface GroupInfo {
  readonly paused?: boolean;
  readonly failing?: number;
  readonly declined?: number;
  readonly settings: GroupSettings;
  readonly name: string;
  readonly generation: number;
  readonly position: number;
  readonly acknowledged: number;
  readonly redelivered: number;
  readonly lag: number;
  readonly inFlight: number;
  readonly members: readonly { readonly address: string; readonly name?: string; readonly inFlight: number }[];
  readonly skipped: number;
  readonly parked: number;
  readonly backlog?: number;
  readonly backlogAgeMs?: number;
  readonly backlogComplete?: boolean;
  readonly backlogCountedThrough?: number;
}

interface Delivery {
  readonly id: number;
  readonly attempt: number;
  readonly event: Event;
}

interface Nack {
  readonly id: number;
  readonly retryMs?: number | undefined;
  readonly parkedFor?: string | undefined;
  readonly error?: string | undefined;
  readonly isReleased?: boolean | undefined;
  readonly isDeclined?: boolean | undefined;
}

interface AttemptReport {
  readonly attempt: WebhookAttempt;
  readonly pausedFor?: string | undefined;
}

interface WebhookAttempt {
  readonly id: string;
  readonly attempt: number;
  readonly atMs: number;
  readonly tookMs: number;
  readonly status: number;
  readonly error: string;
  readonly answer: string;
}

interface UnparkRequest {
  readonly copyIds?: readonly string[];
  readonly dryRun?: boolean;
  readonly stream: string;
  readonly group: string;
  readonly globs?: readonly string[];
  readonly limit?: number;
}

interface ParkedRequest {
  readonly afterCopyId?: string;
  readonly stream: string;
  readonly group: string;
  readonly globs?: readonly string[];
  readonly limit?: number;
}

interface ParkedEvent {
  readonly event: Event;
  readonly attempts: number;
  readonly reason: string;
  readonly copyId: EventId;
  readonly parkedMs: number;
}

interface JobsRequest extends GroupName {
  readonly limit?: number | undefined;
}

interface Job {
  readonly id: string;
  readonly namespace: string;
  readonly type: string;
  readonly state: 'declined' | 'running' | 'retrying' | 'waiting';
  readonly attempt: number;
  readonly lastError: string;
  readonly nextTryMs: number;
  readonly consumer: string;
}

interface JobSelection extends GroupName {
  readonly ids: readonly string[];
}

interface MemberStream {
  readonly address: string;
  receive(onRequest: (request: MemberRequest) => Promise<void> | undefined): Promise<void>;
  answer(answer: MemberAnswer): Promise<void> | undefined;
}

interface MemberRequest {
  readonly join?: JoinRequest | undefined;
  readonly settlement?: NumberedSettlement | undefined;
  readonly credit: number;
}

interface JoinRequest {
  readonly stream: string;
  readonly group: string;
  readonly leaderOnly?: boolean;
  readonly incarnation?: string | undefined;
  readonly tracksLeases?: boolean;
  readonly followsChanges?: boolean;
  readonly consumerName?: string;
}

interface NumberedSettlement {
  readonly acknowledged: readonly number[];
  readonly refused: readonly Nack[];
  readonly extended: readonly number[];
  readonly held?: readonly number[] | undefined;
  readonly cancelsCredit?: boolean | undefined;
  readonly report?: AttemptReport | undefined;
  readonly requestId: string;
  readonly batch: NewBatch | undefined;
}

type MemberAnswer =
  | {
      readonly kind: 'joined';
      readonly group: GroupInfo;
      readonly incarnation: string;
      readonly tracksLeases?: boolean;
      readonly followsChanges?: true;
    }
  | { readonly kind: 'settings'; readonly settings: GroupSettings }
  | { readonly kind: 'expired'; readonly ids: readonly number[] }
  | { readonly kind: 'changed'; readonly ackTimeoutMs: number }
  | { readonly kind: 'deliveries'; readonly deliveries: readonly Delivery[] }
  | { readonly kind: 'settled'; readonly requestId: string; readonly outcome: Receipt | FlotillaError | undefined };

interface NewWebhook extends GroupName {
  readonly settings: WebhookSettings;
  readonly start: GroupStart;
  readonly secret?: string;
}

interface WebhookSettings {
  readonly maxDeliveries?: number | undefined;
  readonly backoffMs?: number | undefined;
  readonly backoffMaxMs?: number | undefined;
  readonly filter?: FilterTerms | undefined;
  readonly order?: 'namespace' | 'all' | 'none' | undefined;
  readonly orderBy?: readonly OrderRule[] | undefined;
  readonly url?: string | undefined;
  readonly format?: 'json' | 'cloudevents' | undefined;
  readonly timeoutMs?: number | undefined;
  readonly maxRedirects?: number | undefined;
  readonly maxPerMinute?: number | undefined;
  readonly onUndeliverable?: 'park' | 'pause' | undefined;
  readonly headers?: Readonly<Record<string, string>> | undefined;
  readonly uniqueIds?: boolean | undefined;
}

interface WebhookWithSecret {
  readonly webhook: WebhookInfo;
  readonly secret: string;
}

interface WebhookInfo extends GroupInfo {
  readonly headerNames?: readonly string[];
  readonly createdBy?: string;
  readonly url: string;
  readonly format: 'json' | 'cloudevents';
  readonly timeoutMs: number;
  readonly maxRedirects: number;
  readonly maxPerMinute: number;
  readonly onUndeliverable: 'park' | 'pause';
  readonly uniqueIds?: boolean;
  readonly pausedFor: string;
}

interface SecretRotation extends GroupName {
  readonly secret?: string;
  readonly overlapMs: number;
}

interface AccountWebhooksRequest {
  readonly account: string;
  readonly pause: boolean;
  readonly stream: string;
}

export interface AccountWebhook extends GroupName {
  readonly url: string;
  readonly paused: boolean;
}
