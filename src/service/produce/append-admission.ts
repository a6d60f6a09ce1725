import {
  type Caller,
  clientOf,
  counter,
  expiringHistoryError,
  FlotillaError,
  invalidArgument,
  LIMITS,
  throwWithoutHold,
} from '../../base/index.ts';
import { checkPackedBody, namespacesIn, type PackedBody, packBody } from '../../codecs/index.ts';
import {
  type AppendCondition,
  type ConditionTerms,
  checkGroupName,
  checkNewEvent,
  compileConditions,
  compileGlob,
  type EventId,
  type EventLimits,
  type HashedKey,
  hasSchedules,
  isCompressed,
  type NewEvent,
  NO_PRODUCER,
  type ProducerStamp,
  plainLengthOf,
} from '../../event/index.ts';
import type { Proposed } from '../../state-machines/index.ts';
import { isFirstOfUnnamed, type JobTerms } from '../../state-machines/stream/index.ts';
import type { Stream, SubmittedBatch } from '../../stream/index.ts';
import type { Metrics } from '../../telemetry/index.ts';
import { conditionsWithin } from '../auth/query-scope.ts';
import { mayReadAll, namespacesFor, requireWithin, type Scope } from '../context/authorize.ts';
import { requireIncarnation } from '../context/streams.ts';
import { AppendWindow } from './append-window.ts';
import { hashesOfKey } from './hashed-key.ts';
import { type LabelChecks, versionRefusalIn } from './label-check.ts';
import { authorizeTaskEvents, checkTaskEvents } from './task-events.ts';
import { lacksHistoryUse, type UsageRecorder } from './usage-recorder.ts';

/** The events of a batch, in the form in which they were received. */
export type BatchContent =
  | { readonly kind: 'events'; readonly events: readonly NewEvent[] }
  /** Encoded by the producer. */
  | { readonly kind: 'packed'; readonly packed: PackedBody }
  /** Already validated by {@link checkBatch} on a worker thread. */
  | { readonly kind: 'checked'; readonly body: PackedBody };

export interface NewBatch extends LabelChecks {
  /** Empty for the default stream. */
  readonly stream: string;
  readonly content: BatchContent;
  /** Enables deduplication of retries. */
  readonly stamp?: ProducerStamp | undefined;
  /** Among the batches that the caller's account sends with this key, at most one is appended. */
  readonly idempotencyKey?: string;
  /** Identifies the events of a batch with a key, in place of their content. */
  readonly contentDigest?: number;
  /** The incarnation for which the stamp is valid. If empty, any is accepted. */
  readonly incarnation?: string | undefined;
  /** A time before the batch's first attempt, on this process's monotonic clock, if known. */
  readonly firstSentAfterMs?: number | undefined;
  /** All conditions must be met at the batch's position in the log. */
  readonly conditions?: readonly ConditionTerms[];
  readonly job?: JobTerms;
}

/** A request to publish events without storing them. */
export type NonDurableRequest = Pick<NewBatch, 'stream' | 'content' | 'versionExemptions'>;

/** A batch being relayed to another node. It carries an age instead of a timestamp because the nodes' clocks differ. */
export interface RelayedBatch extends Omit<NewBatch, 'content' | 'firstSentAfterMs'> {
  readonly content: Extract<BatchContent, { readonly kind: 'packed' }>;
  readonly firstSentMsAgo: number | undefined;
}

/** Converts a batch relayed by another node to a `NewBatch`. */
export function arrivedBatch({ firstSentMsAgo, ...batch }: RelayedBatch, arrival: Arrival): NewBatch {
  return { ...batch, firstSentAfterMs: firstSentMsAgo && firstSentAfter(firstSentMsAgo, arrival) };
}

/** A lower bound on when a call's messages were sent. See `CallContext`. */
export interface Arrival {
  readonly sentAfterMs: number;
}

/**
 * Converts the age reported by a batch's sender to a local lower bound on its first attempt, allowing for clock drift.
 */
export function firstSentAfter(firstSentMsAgo: number, { sentAfterMs }: Arrival): number {
  return sentAfterMs - firstSentMsAgo * CLOCK_RATES_APART;
}

const CLOCK_RATES_APART = 1.01;

/** Confirms that a batch is durable. */
export interface Receipt {
  readonly firstId: EventId;
  readonly lastId: EventId;
  readonly count: number;
  readonly term: number;
  readonly logIndex: number;
  readonly incarnation: string;
  /** The positions within the batch of the events that were stored as dead letters. */
  readonly deadLetters: readonly number[];
  /** The number of replicas that had fsynced the batch at its commit. */
  readonly replicas: number;
  /**
   * Set if this batch was not stored because an earlier batch had the same idempotency key, or its unique job is
   * unfinished. The receipt is then that of the earlier batch or job.
   */
  readonly isDuplicate?: true;
  /** The timestamp of the events. It is only reported for some batches with conditions or an idempotency key. */
  readonly timestampMs?: number | undefined;
}

/**
 * Fully validates a batch and returns its encoded body, which is not validated again before it reaches a consumer.
 * Throws INVALID_ARGUMENT or MESSAGE_TOO_LARGE.
 */
export function checkBatch(content: BatchContent, limits: EventLimits): PackedBody {
  if (content.kind === 'checked') return content.body;
  if (content.kind === 'packed') checkPackedBody(content.packed, limits);
  const packed = content.kind === 'packed' ? content.packed : packChecked(content.events, limits);
  checkTaskEvents(packed.body);
  return packed;
}

function packChecked(events: readonly NewEvent[], limits: EventLimits): PackedBody {
  if (events.length === 0) throw invalidArgument('events: at least one event is required');
  if (events.length > LIMITS.eventsPerBatch) {
    throw invalidArgument(`events: ${events.length} events exceed the limit of ${LIMITS.eventsPerBatch} per batch`);
  }
  for (const [position, event] of events.entries()) checkNewEvent(event, limits, `events[${position}]`);
  return packBody(events);
}

/** Charges a batch's events to the caller's rate limit, once per arrival. Throws TOO_MANY_REQUESTS. */
export function countEvents({ meter }: Caller, content: BatchContent): void {
  if (meter !== undefined) meter.events(eventsIn(content));
}

function eventsIn(content: BatchContent): number {
  switch (content.kind) {
    case 'events':
      return content.events.length;
    case 'packed':
      return content.packed.count;
    case 'checked':
      return content.body.count;
  }
}

/** Compiles an append's conditions, and checks that they and its events are within the caller's scope. */
function permittedConditions(
  given: readonly ConditionTerms[],
  { body }: PackedBody,
  scope: Scope | undefined,
): AppendCondition[] {
  const conditions = compileConditions(given);
  for (const terms of given) for (const { globs } of [terms, ...(terms.anyOf ?? [])]) refuseNamesAsGlobs(globs, body);
  if (scope === undefined) return conditions;
  requireWithin(scope, namespacesIn(body));
  const permitted = conditionsWithin(given, scope);
  return permitted.every((terms, at) => terms === given[at]) ? conditions : compileConditions(permitted);
}

/** Only a glob with brackets can fail to match its own text. Such a condition could not guard that namespace. */
function refuseNamesAsGlobs(globs: readonly string[] | undefined, body: Uint8Array): void {
  const bracketed = globs?.filter((glob) => glob.includes('[')) ?? [];
  if (bracketed.length === 0) return;
  const namespaces = new Set(namespacesIn(body));
  if (bracketed.some((glob) => namespaces.has(glob) && !compileGlob(glob).matches(glob)))
    throw invalidArgument(
      'a condition has the namespace of an event as its glob, but does not match it, because brackets are a pattern; ' +
        'to claim a namespace, use expectLast with the id null, or write [ as [[]',
    );
}

/** A batch that has been proposed. */
export interface PendingAppend {
  readonly body: PackedBody;
  readonly receipt: Promise<Receipt>;
}

export interface AppendAdmissionOptions {
  readonly limits: EventLimits;
  readonly metrics: Metrics;
  readonly usage?: UsageRecorder | undefined;
}

interface Stoppable {
  stop(error: FlotillaError): void;
}

/** Validates and admits appends. At shutdown, it rejects new appends and waits for those in flight. */
export class AppendAdmission {
  readonly window = new AppendWindow(() => this.metrics.budgetRefusals.inc({ budget: 'append_bytes' }));
  private readonly limits: EventLimits;
  private readonly metrics: Metrics;
  readonly usage: UsageRecorder | undefined;
  /** In-flight calls that may have written to the log but have not responded yet. */
  private readonly running = new Set<Promise<unknown>>();
  private readonly sessions = new Set<Stoppable>();
  private stopping: FlotillaError | undefined;

  constructor({ limits, metrics, usage }: AppendAdmissionOptions) {
    this.usage = usage;
    this.limits = limits;
    this.metrics = metrics;
  }

  /**
   * Runs the steps of every client append: admit, rate limit, validate, propose and build the receipt. A rejection
   * before the proposal is thrown synchronously, so that a session can reject the batches that follow. Admission comes
   * first because a batch rejected for overload must not use up the caller's rate limit.
   *
   * @param propose Replaces the plain proposal, for a batch that commits together with something else.
   */
  append(
    caller: Caller,
    batch: NewBatch,
    stream: Stream,
    propose?: (batch: SubmittedBatch) => Promise<Proposed>,
  ): PendingAppend {
    if (propose !== undefined && batch.job !== undefined) throw invalidArgument('job: not allowed in a settlement');
    this.requireRoom(stream, batch);
    countEvents(caller, batch.content);
    const valid = this.validate(caller, batch, stream);
    const { body } = valid;
    const send = (): Promise<Proposed> =>
      propose === undefined
        ? this.propose(caller, stream, valid)
        : this.window.track(stream, plainLengthOf(body.body), propose(valid));
    const needsHistory = batch.conditions?.some(({ usesStreamHistory }) => usesStreamHistory) === true;
    const isExpiring = needsHistory && stream.refusesHistory;
    const refusal = isExpiring ? expiringHistoryError() : versionRefusalIn(body, batch, stream);
    const proposal = refusal === undefined ? send() : sendIfRetry(stream, valid, refusal, send);
    // An aggregate command needs the timestamp to apply its own events without reading them back.
    const isCommand = valid.key !== undefined || (valid.conditions?.length ?? 0) > 0;
    let stored = this.receiptFor(stream, body, proposal, isCommand);
    // A refused batch records nothing, and a caller who has the receipt can rely on the record.
    const { kinds, stream: name } = batch;
    if (kinds !== undefined)
      stored = followedBy(stored, () =>
        this.usage?.recordVersions(stream, name, kinds, namespacesFor(caller, 'append', name)),
      );
    if (needsHistory && lacksHistoryUse(stream))
      stored = followedBy(stored, () => this.usage?.recordHistoryUse(stream, name));
    const receipt = mayReadAll(caller, batch.stream) ? stored : stored.catch(throwWithoutHold);
    return { body, receipt };
  }

  /**
   * Validates a batch with {@link checkBatch} and authorizes it. Throws PERMISSION_DENIED, or POSITION_MISMATCH if its
   * producer stamp is for another incarnation.
   */
  validate(caller: Caller, batch: NewBatch, stream: Stream): SubmittedBatch {
    const scope = namespacesFor(caller, 'append', batch.stream);
    const { content, stamp = NO_PRODUCER, incarnation = '', firstSentAfterMs = Number.NEGATIVE_INFINITY } = batch;
    requireIncarnation(stream, incarnation, 'producer.incarnation');
    const body = checkBatch(content, this.limits);
    const conditions = permittedConditions(batch.conditions ?? [], body, scope);
    authorizeTaskEvents(caller, batch.stream, body.body);
    const key = keyOf(caller, batch, stream);
    const { job } = batch;
    if (job !== undefined) checkJobTerms(job, body);
    // If the batch was forwarded, the receiving node has already set `bornAfter`.
    if (!isFirstOfUnnamed(stamp) || stamp.bornAfter !== undefined) return { stamp, key, body, conditions, job };
    return { stamp: { ...stamp, bornAfter: stream.indexAt(firstSentAfterMs) }, key, body, conditions, job };
  }

  /** Applies {@link checkBatch} with this node's limits. */
  check(content: BatchContent): PackedBody {
    return checkBatch(content, this.limits);
  }

  /** Throws TOO_MANY_REQUESTS if the node is overloaded. A retry of a committed batch still gets its receipt. */
  requireRoom(stream: Stream, { stamp }: NewBatch): void {
    if (this.window.used < this.window.limit) return;
    if (stamp === undefined || stream.state.producers.batch(stamp.producer, stamp.sequence) === undefined)
      this.window.requireRoom(stream);
  }

  /** Proposes a batch. A forwarded batch keeps the receiving node's actor id and is not forwarded again. */
  propose(caller: Caller, stream: Stream, valid: SubmittedBatch): Promise<Proposed> {
    const { via } = caller;
    const batch = stream.state.settings?.maxBytes === undefined ? valid : { client: clientOf(caller), ...valid };
    const { body } = batch;
    const proposal = via === undefined ? stream.submit(body, batch) : stream.proposeFor(via, body, batch);
    return this.window.track(stream, plainLengthOf(body.body), proposal);
  }

  /** Validates and authorizes non-durable events. */
  takeNonDurable(caller: Caller, { stream, content }: NonDurableRequest): PackedBody {
    const scope = namespacesFor(caller, 'append', stream);
    const body = checkBatch(content, this.limits);
    if (isCompressed(body.body)) throw invalidArgument('packed.body: non-durable events cannot be compressed');
    if (hasSchedules(body.body)) throw invalidArgument('events: deliverAt and delayMs require durable events');
    const { byteLength } = body.body;
    if (body.count > 1 && byteLength > LIMITS.publishedBytes)
      throw new FlotillaError(
        'MESSAGE_TOO_LARGE',
        `events: ${byteLength} bytes exceed the limit of ${LIMITS.publishedBytes} per call; send fewer at once`,
      );
    if (scope !== undefined) requireWithin(scope, namespacesIn(body.body));
    return body;
  }

  /** Validates and encodes a batch for relaying to another node. */
  toRelayed({ content, firstSentAfterMs, ...batch }: NewBatch): RelayedBatch {
    const packed = checkBatch(content, this.limits);
    const firstSentMsAgo = firstSentAfterMs && performance.now() - firstSentAfterMs;
    return { ...batch, content: { kind: 'packed', packed }, firstSentMsAgo };
  }

  /** Resolves once the batch is durable. */
  async receiptFor(
    stream: Stream,
    { count, body }: PackedBody,
    proposal: Proposed | Promise<Proposed>,
    isTimed = false,
  ): Promise<Receipt> {
    const place = await proposal;
    const stored = stream.state.validation?.deadLetters ? await stream.deadLettersOf(place) : [];
    // The job that a unique call finds can be the first event of a larger batch.
    const deadLetters = place.isDuplicate ? stored.filter((position) => position < count) : stored;
    if (deadLetters.length > 0) this.metrics.deadLetters.inc(deadLetters.length);
    this.metrics.eventsIn.inc(count);
    this.metrics.bytesIn.inc(body.byteLength);
    this.metrics.batchesIn.inc();
    const receipt = receiptOf(stream, place, count, deadLetters);
    if (place.isDuplicate) return { isDuplicate: true, ...receipt };
    return isTimed ? Object.assign(receipt, { timestampMs: stream.timestampOf(place) }) : receipt;
  }

  /** Throws SHUTTING_DOWN once the node is stopping. */
  requireOpen(): void {
    if (this.stopping !== undefined) throw this.stopping;
  }

  /** Registers a call that shutdown must wait for. */
  async track<Result>(call: Promise<Result>): Promise<Result> {
    this.running.add(call);
    try {
      return await call;
    } finally {
      this.running.delete(call);
    }
  }

  /** Like {@link track}, for a session, which is also notified when shutdown begins. */
  async trackSession(session: Stoppable & { run(): Promise<void> }): Promise<void> {
    this.sessions.add(session);
    try {
      await this.track(session.run());
    } finally {
      this.sessions.delete(session);
    }
  }

  /** Stops admitting appends. Resolves once all admitted appends have completed. */
  async drain(error: FlotillaError): Promise<void> {
    this.stopping = error;
    for (const session of this.sessions) session.stop(error);
    await this.settled();
  }

  /** Resolves once all calls that are currently in flight have ended. */
  async settled(): Promise<void> {
    await Promise.allSettled([...this.running]);
  }
}

async function followedBy(stored: Promise<Receipt>, record: () => unknown): Promise<Receipt> {
  const receipt = await stored;
  await record();
  return receipt;
}

function checkJobTerms({ group, unique }: JobTerms, { count }: PackedBody): void {
  checkGroupName(group, 'job.group');
  if (unique && count > 1) throw invalidArgument(`unique: takes one event, not ${count}; enqueue each one separately`);
}

/** A batch that was stored before its definition changed must get its receipt, and not be reported as refused. */
function sendIfRetry(
  stream: Stream,
  { stamp = NO_PRODUCER, key }: SubmittedBatch,
  refusal: FlotillaError,
  send: () => Promise<Proposed>,
): Promise<Proposed> {
  if (stream.state.producers.batch(stamp.producer, stamp.sequence) !== undefined) return send();
  if (key === undefined) throw refusal;
  return stream.keys.find(key.hash, key.aliases).then((use) => (use === undefined ? Promise.reject(refusal) : send()));
}

function keyOf(caller: Caller, batch: NewBatch, stream: Stream): HashedKey | undefined {
  const { idempotencyKey, stamp, firstSentAfterMs } = batch;
  if (idempotencyKey === undefined) return undefined;
  // If the batch has a producer stamp, `firstSentAfterMs` refers to the producer's first batch and not to this key.
  const hasAge = stamp === undefined && firstSentAfterMs !== undefined;
  const bornAfter = hasAge ? stream.indexAt(firstSentAfterMs) : undefined;
  const { hash, aliases } = hashesOfKey(caller, idempotencyKey);
  return { hash, aliases, bornAfter, digest: batch.contentDigest };
}

/** Builds the receipt of a committed batch. */
export function receiptOf(stream: Stream, place: Proposed, count: number, deadLetters: readonly number[]): Receipt {
  const { actor, firstCounter, term, index } = place;
  return {
    firstId: { counter: firstCounter, actor },
    lastId: { counter: counter(firstCounter + count - 1), actor },
    count,
    term,
    logIndex: index,
    incarnation: stream.group.incarnation,
    deadLetters,
    replicas: stream.group.members.replicasAtCommit(index),
  };
}
