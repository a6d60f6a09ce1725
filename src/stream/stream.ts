import { andThen, runSliced, type TimeSlices, withTimeout } from '../async/index.ts';
import { type ActorId, FlotillaError, LIMITS, type LogIndex } from '../base/index.ts';
import {
  batchesOf,
  type EventRows,
  type Filter,
  openingStoredBatch,
  type PackedBody,
  packBody,
} from '../codecs/index.ts';
import {
  DEAD_LETTERS_FLAG,
  ERASED_NAMESPACE,
  type Event,
  type NamespaceFilter,
  type NewEvent,
  type Query,
  timestampOfBatch,
} from '../event/index.ts';
import { BASELINE } from '../operations/index.ts';
import { CommitWaiters } from '../raft-group/index.ts';
import type { Proposed } from '../state-machines/index.ts';
import {
  type ConsumerGroup,
  type CounterRange,
  checkSettingsChanges,
  checkValidationChanges,
  hasRetention,
  type LogBegin,
  NO_EVENTS,
  openCommand,
  type Progress,
  type ProposedImportStep,
  revisedIndexOf,
  type SettingsChanges,
  type StreamMachine,
  settingsCommand,
  type ValidationChanges,
  withImportStep,
  withJobRules,
} from '../state-machines/stream/index.ts';
import { findGained } from './added-tags/gained-events.ts';
import { Tagger } from './added-tags/tagger.ts';
import { Appender } from './append/appender.ts';
import { ConditionLookup } from './append/condition-lookup.ts';
import { DotGuard } from './append/dot-guard.ts';
import { ErasedKeys } from './append/erased-keys.ts';
import { deadLettersIn, EventChecks } from './append/event-checks.ts';
import { JobChecks } from './append/job-checks.ts';
import { KeyLookup } from './append/key-lookup.ts';
import { TagChecks } from './append/tag-checks.ts';
import { DeferredProgress } from './base/deferred-progress.ts';
import { arrivalMs, LogPositions } from './base/log-positions.ts';
import { type BatchOptions, type NamespaceCount, type SubmittedBatch, UNSLICED } from './base/ports.ts';
import { firstOf, isOvertaken, retryIfOvertaken, type StreamGroup } from './base/stream-group.ts';
import { parkedCopies } from './consumers/base/parked.ts';
import { Consumers } from './consumers/consumers.ts';
import { withEarlierResponse } from './consumers/outcomes/job-responses.ts';
import { Webhooks } from './consumers/webhooks.ts';
import type { StreamOptions } from './context/stream-options.ts';
import { Eraser } from './erasure/eraser.ts';
import { HiddenEvents } from './erasure/hidden-events.ts';
import { Purger } from './erasure/purger.ts';
import { EventIndex, loadRows, Search, type SearchOptions } from './event-index/index.ts';
import { LogTimeCorrector } from './log-time-corrector.ts';
import { AggregateSnapshots } from './lookup/aggregate-snapshots.ts';
import type { Descendant } from './lookup/descendant-search.ts';
import { type Ancestor, descendantsOf } from './lookup/descendants.ts';
import { EventLookup } from './lookup/event-lookup.ts';
import { LinkTurns } from './lookup/link-turns.ts';
import { listNamespaces, type NamespaceListing } from './lookup/namespace-list.ts';
import { selectsTags, TagGate, type TagSource, type TagTerms } from './lookup/tag-gate.ts';
import { TagWatches } from './lookup/tag-watches.ts';
import { type UntaggedPage, type UntaggedRequest, untaggedEvents } from './lookup/untagged-search.ts';
import { CommitMatcher } from './matching/commit-matcher.ts';
import { Listeners, type NonDurableBatch } from './matching/listeners.ts';
import { Subscribers } from './matching/subscribers.ts';
import { CheckpointCommitter } from './projections/checkpoint-committer.ts';
import { ProjectionMonitor } from './projections/projection-monitor.ts';
import { Projections } from './projections/projections.ts';
import { Retention } from './retention.ts';
import { firstNeededBase } from './run-bases.ts';
import { RecurringSchedules } from './schedule/recurring-schedules.ts';
import { type AppendUpdate, Scheduler } from './schedule/scheduler.ts';

/** The identity that a named producer stamps on its batches. */
export interface OpenedProducer {
  readonly id: number;
  readonly epoch: number;
  /** The sequence of the producer's last stored batch, or 0 if there is none. */
  readonly sequence: number;
}

export interface LoadOptions {
  /** The last record to include. It must be committed. */
  readonly through: LogIndex;
  /** Only later events are returned. */
  readonly afterCounter?: number | undefined;
  /** The size of the largest result. Default: `LIMITS.readResponseBytes`. */
  readonly maxBytes?: number | undefined;
}

/** One node's replica of a stream: the event-specific behavior on top of a Raft group. */
export class Stream {
  readonly group: StreamGroup;
  /** Lets tail reads wait for new commits. */
  readonly commitWaiters: CommitWaiters;
  readonly matcher: CommitMatcher;
  readonly index: EventIndex;
  readonly events: EventLookup;
  readonly aggregateSnapshots: AggregateSnapshots;
  readonly projections: Projections;
  readonly checkpoints: CheckpointCommitter;
  readonly deferred: DeferredProgress;
  readonly projectionMonitor: ProjectionMonitor;
  readonly eraser: Eraser;
  readonly tagger: Tagger;
  readonly tags: TagSource;
  readonly tagChecks: TagChecks;
  readonly retention: Pick<Retention, 'preview' | 'hold' | 'initialize' | 'requireNoLoss'>;
  readonly purge: Pick<Purger, 'progress'>;
  private readonly options: StreamOptions;
  private readonly positions: LogPositions;
  private readonly appender: Appender;
  /** Notified in this order after a turn that changed the Raft group, and in reverse when it stops. */
  private readonly parts: readonly { onTurn(): void; stop?(): void }[];
  readonly keys: KeyLookup;
  readonly checks: EventChecks;
  readonly dots: DotGuard;
  readonly consumers: Consumers;
  readonly webhooks: Pick<Webhooks, 'try'>;
  readonly schedule: Pick<Scheduler, 'list' | 'cancel' | 'stateOf' | 'retentionHold'>;
  readonly recurring: RecurringSchedules;
  /** The listeners for non-durable events on this node. */
  readonly listeners: Pick<Listeners, 'with' | 'deliver'>;
  /** The channel subscribers on this node. */
  readonly subscribers: Pick<Subscribers, 'run'>;

  constructor(options: StreamOptions) {
    const { group, stored, clock, budget, activeVersion, streamObserver, onFatal } = options;
    const { slices } = budget;
    this.group = group;
    this.options = options;
    this.positions = new LogPositions(arrivalMs(clock), this.state.appliedIndex);
    const observer = streamObserver?.index;
    const purgedThrough = (): number => stored.purge?.through ?? 0;
    const peerIndexes = () => (activeVersion.has(BASELINE) ? budget.peerIndexes : undefined);
    const indexed = { log: group, stored, purgedThrough, peerIndexes };
    const index = new EventIndex({ budget: budget.index, clock, observer, onFatal, ...indexed });
    this.index = index;
    this.events = new EventLookup(group, index);
    const watches = new TagWatches(group, index, slices);
    this.tags = { watches, links: index.links, turns: new LinkTurns() };
    this.tagChecks = new TagChecks(group, clock, this.tags);
    const matcher = new CommitMatcher(options);
    this.matcher = matcher;
    this.aggregateSnapshots = new AggregateSnapshots(options, index);
    this.projections = new Projections(options);
    this.deferred = new DeferredProgress(clock);
    const { projections, deferred } = this;
    const append = this.settle.bind(this);
    this.checkpoints = new CheckpointCommitter({ group, clock, projections, deferred, matcher, append });
    this.projectionMonitor = new ProjectionMonitor(options, index, projections, this.checkpoints, this.tags);
    const erasedKeys = new ErasedKeys();
    const conditions = new ConditionLookup({ group, index, events: this.events, slices, erasedKeys, stream: this });
    this.keys = new KeyLookup({ group, index, slices });
    this.dots = new DotGuard(options, index);
    this.checks = new EventChecks({ group, slices });
    const { events } = this;
    const withoutRevisions = (run: () => Promise<void>): Promise<void> => this.eraser.exclusively(run);
    const withoutReleases = <Result>(run: () => Promise<Result>): Promise<Result> => scheduler.cancelling([], run);
    const locks = { withoutRevisions, withoutReleases };
    const consumers = new Consumers(
      { ...options, ...locks, tags: this.tags, index, events, deferred, matcher },
      append,
    );
    this.consumers = consumers;
    const hidden = new HiddenEvents(group, stored.purge, slices, (counters) => consumers.erase(counters));
    group.redaction = () => hidden.current();
    const webhooks = new Webhooks(options, consumers);
    this.webhooks = webhooks;
    const subscribers = new Subscribers(group);
    this.subscribers = subscribers;
    this.listeners = new Listeners(budget);
    this.commitWaiters = new CommitWaiters(options, () => matcher.wakeAll());
    const appendUpdate: AppendUpdate = (schedule, body) =>
      this.appender.append(group.self, { body, schedule, isOwn: true }, (command) => group.propose(command));
    this.recurring = new RecurringSchedules(options, this, appendUpdate);
    const scheduler = new Scheduler(options, this, appendUpdate, (counters) => consumers.waiters.changed(counters));
    this.schedule = scheduler;
    const retention = this.newRetention(scheduler);
    this.retention = retention;
    this.appender = this.newAppender(conditions, retention);
    const parts = { group, index, events: this.events, slices, scheduler, consumers, erasedKeys };
    this.eraser = new Eraser({ observer: streamObserver?.erasure, recurring: this.recurring, ...parts });
    this.tagger = new Tagger({ ...parts, ...this.tags, withoutReleases, eraser: this.eraser });
    const purger = new Purger(options, hidden, index);
    this.purge = purger;
    this.parts = [purger, index, matcher, scheduler, this.recurring, retention, consumers, webhooks, subscribers];
    this.listen();
  }

  /** Whether calls that state no history need every event. */
  get requiresHistory(): boolean {
    return this.state.settings?.history !== 'partial';
  }

  /** Whether such calls are refused, because they would start to fail once retention removes an event. */
  get refusesHistory(): boolean {
    const { settings } = this.state;
    return settings?.historyUse === 'none' && hasRetention(settings);
  }

  private newAppender(conditions: ConditionLookup, { capacity, withCause }: Retention): Appender {
    const { options, index, keys, checks, dots, deferred, consumers } = this;
    const jobs = new JobChecks(options, (name, namespace) => consumers.unique.search(name, namespace));
    return new Appender(options, {
      tags: this.tagChecks,
      index,
      conditions,
      keys,
      jobs,
      checks,
      dots,
      deferred,
      capacity,
      withCause,
    });
  }

  private newRetention(scheduler: Scheduler): Retention {
    const { consumers } = this;
    return new Retention(this.options, {
      firstToKeep: async (wanted) => consumers.removals.firstToKeep(await scheduler.firstToKeep(wanted)),
      firstNeededBase: (wanted) =>
        firstNeededBase({ group: this.group, index: this.index, slices: this.options.budget.slices }, wanted),
      oldestPendingBelow: async (wanted) => (await scheduler.oldestPendingBelow(wanted))?.[1],
      consumers,
      removeBefore: async (begin, basis) => {
        await this.projectionMonitor.recordIdle(begin.firstCounter);
        await consumers.removals.remove(begin, basis);
      },
    });
  }

  /** Runs the stream's background work. Before the baseline version is active, the stream is only replicated. */
  runParts(): void {
    if (this.options.activeVersion.has(BASELINE)) for (const part of this.parts) part.onTurn();
  }

  private listen(): void {
    const { group, clock, streamObserver } = this.options;
    const logTime = new LogTimeCorrector(this.options);
    let { firstCounter } = this.state.begin;
    group.listen({
      changed: () => {
        const { appliedIndex, begin } = this.state;
        this.positions.record(arrivalMs(clock), appliedIndex);
        this.runParts();
        // The writes fail, which sends their callers to the new leader.
        if (group.role !== 'leader') void this.deferred.flush();
        if (begin.firstCounter > firstCounter)
          streamObserver?.removed(this.state.ancestry.count(firstCounter, begin.firstCounter - 1));
        ({ firstCounter } = begin);
      },
      clocksCompared: () => logTime.check(),
      yielding: (ended) => {
        const flush = (): Promise<unknown> | undefined => {
          const flushed = this.deferred.flush();
          return flushed && withTimeout(LIMITS.progressFlushMs, flushed, clock);
        };
        return this.consumers.groups.handover.begin(ended)?.then(flush) ?? flush();
      },
      stopped: () => {
        void this.deferred.flush();
        // Webhooks stop before their consumer groups, so that no webhook is restarted.
        for (const part of this.parts.toReversed()) part.stop?.();
      },
    });
  }

  /** The applied state. Do not keep a reference, because installing a snapshot replaces the object. */
  get state(): StreamMachine {
    return this.group.state.machine;
  }

  /**
   * A number that changes when events are erased or gain tags. Read it before reading events.
   */
  get revision(): number {
    return this.state.revisionIndex + 1;
  }

  /**
   * The `erasureGeneration` of the protocol. A quiet link leaves it unchanged, except for a read that skips untagged
   * events, and so may have missed those of the link.
   */
  generationFor({ allowUntagged }: TagTerms): number {
    const { erasureIndex, links } = this.state;
    return allowUntagged ? this.revision : Math.max(erasureIndex, revisedIndexOf(links)) + 1;
  }

  /** The node's share of event loop time for work whose cost depends on the data. */
  get slices(): TimeSlices {
    return this.options.budget.slices;
  }

  /** The first readable position. */
  get first(): LogBegin {
    return firstOf(this.group);
  }

  /** Returns an index that the log had certainly reached at a monotonic time, or 0 if unknown. */
  indexAt(ms: number): LogIndex {
    return this.positions.at(ms);
  }

  /**
   * Appends a batch that this node received, forwarding it to the leader if necessary. Resolves when it is committed
   * and this node can serve it. Rejects like `RaftGroup.submit`, or with CONDITION_FAILED.
   */
  submit(body: PackedBody, terms?: BatchOptions): Promise<Proposed> {
    const { group } = this;
    return this.appender.append(group.self, { ...terms, body }, (command) => group.submit(command));
  }

  /**
   * Validates non-durable events on the leader. A schema violation rejects the batch. Rejects with PERMISSION_DENIED if
   * the stream is restricted to one producer, and otherwise like {@link submit}.
   */
  async checkNonDurable(body: PackedBody): Promise<NonDurableBatch> {
    await this.appender.checkNonDurable(body);
    return { body, timestampMs: this.options.clock.utcMs() };
  }

  /** The timestamp of a committed batch, if its record is still cached. */
  timestampOf({ firstCounter }: Proposed): number | undefined {
    const record = this.group.cachedRecordOf(firstCounter);
    // All batches of a record have the same timestamp.
    return record && timestampOfBatch(record.payload);
  }

  /** Returns the zero-based positions of the dead letters in a committed batch, or none if retention has removed it. */
  async deadLettersOf({ index, firstCounter }: Proposed): Promise<readonly number[]> {
    if (this.state.validation?.deadLetters !== true) return [];
    const read = async () => (index <= this.first.index ? [] : await this.group.read(index, index, 1));
    const [record] = await retryIfOvertaken(this.group, read);
    const batch = record && batchesOf(record).find(({ header }) => header.baseCounter === firstCounter);
    if (batch?.header.flags !== DEAD_LETTERS_FLAG) return [];
    return deadLettersIn(await runSliced(this.options.budget.slices, openingStoredBatch(batch)));
  }

  /** Appends a batch that another node forwarded. It is not forwarded again. */
  proposeFor(actor: ActorId, body: PackedBody, terms?: BatchOptions): Promise<Proposed> {
    return this.appender.append(actor, { ...terms, body }, (command) => this.group.propose(command));
  }

  /** Appends system events, in namespaces that clients cannot write to. Must be called on the leader. */
  appendOwn(actor: ActorId, events: readonly NewEvent[]): Promise<Proposed> {
    return this.appender.append(actor, { body: packBody(events), isOwn: true }, (command) =>
      this.group.propose(command),
    );
  }

  /** Changes an import atomically with a batch, which may be empty. Must be called on the leader. */
  appendToImport(actor: ActorId, step: ProposedImportStep, body: PackedBody, client?: string): Promise<Proposed> {
    return this.appender.append(actor, { body, ...(client && { client }) }, (command) =>
      this.group.propose(withImportStep(command, step)),
    );
  }

  /** Appends a consumer group's progress, atomically with a batch if there is one. */
  private async settle(progress: Progress, batch: SubmittedBatch = { body: NO_EVENTS }): Promise<Proposed> {
    const { group } = this;
    const actor = batch.receivedBy ?? group.self;
    const place = await this.appender.append(actor, { progress, ...batch }, (command) => group.propose(command));
    // An earlier append stored the events, but the deliveries must still be settled.
    const events = [place.firstCounter, place.firstCounter + batch.body.count - 1] as const;
    if (place.isDuplicate) await this.settle(withEarlierResponse(progress, events));
    return place;
  }

  /**
   * Changes the settings. Must be called on the leader. Resolves when the change has been applied locally. May also
   * reject with INVALID_ARGUMENT or LIMIT_REACHED.
   */
  async changeSettings(changes: SettingsChanges, given?: ValidationChanges): Promise<void> {
    checkSettingsChanges(changes);
    const validation = given && (await this.checkValidation(given));
    // The initial settings would be ignored once the stream has others.
    await this.retention.initialize();
    const command = { changes: withJobRules(changes), validation, onlyFirst: false };
    await this.group.execute(settingsCommand(this.group.self, command));
  }

  /** Returns the changes as they must be stored. */
  async checkValidation(validation: ValidationChanges): Promise<ValidationChanges> {
    checkValidationChanges(validation, 'schemas');
    await this.checks.checkSchemas(validation, 'schemas');
    if (validation.schemas === undefined) return validation;
    const schemas = await Array.fromAsync(validation.schemas, ({ glob, schema }) => {
      const unchanged = this.state.validation?.schemas.find((each) => each.glob === glob);
      return schema === '' ? { glob, schema } : this.dots.marked({ glob, schema }, unchanged);
    });
    return { ...validation, schemas };
  }

  /**
   * Opens a named producer and fences its earlier epochs. Must be called on the leader. Rejects with PRODUCER_FENCED if
   * another client opened the name concurrently.
   */
  async openProducer(name: string): Promise<OpenedProducer> {
    const id = this.newProducerId();
    await this.group.execute(openCommand(this.group.self, { id, name }));
    const producer = this.state.producerNamed(name);
    if (producer?.openedAs === id) return { id: producer.id, epoch: producer.epoch, sequence: producer.sequence };
    throw new FlotillaError(
      'PRODUCER_FENCED',
      `name: another client opened producer "${name}" concurrently and took it over`,
    );
  }

  /** Starts a search for the committed events of a query, or of some namespaces. */
  search(query: Query | NamespaceFilter, options?: SearchOptions): Search {
    return new Search(this.index, 'matches' in query ? { namespaces: query } : query, {
      withAddedTags: true,
      ...options,
    });
  }

  /** Returns undefined if the query selects by no tag. */
  tagGate(query: Query, terms: TagTerms = {}): TagGate | undefined {
    return selectsTags(query) ? new TagGate(this.tags, query, terms) : undefined;
  }

  /** See {@link findGained}. */
  findGained(filter: Filter, start: number | ConsumerGroup): Promise<Event | undefined> {
    if (this.state.schedule === undefined) return Promise.resolve(undefined);
    return findGained(this, filter, start, this.slices);
  }

  /** See {@link untaggedEvents}. */
  untagged(request: UntaggedRequest): Promise<UntaggedPage> {
    return untaggedEvents(this.group, this.index, request);
  }

  /**
   * Returns all retained events of a query in their stored form, oldest first. Returns undefined if the index cannot
   * answer in one short step; use {@link search} then.
   */
  load(query: Query, options: LoadOptions): Promise<EventRows | undefined> {
    const { through, afterCounter = 0, maxBytes = LIMITS.readResponseBytes } = options;
    const { state } = this.group;
    if (state.appliedIndex < through) return state.reached(through).then(() => this.load(query, options));
    const { index, firstCounter } = this.first;
    const after = Math.max(afterCounter, firstCounter - 1);
    const linkIndex = this.index.links.lastIndex;
    const terms = { from: index + 1, to: through, firstCounter, afterCounter: after, maxBytes, linkIndex };
    // The index drops removed records silently, so discard the result if retention advanced during the load.
    return this.index.queryAvailable(Math.max(through, linkIndex), (view) =>
      andThen(loadRows(view, query, terms), (rows) => (this.first.firstCounter > firstCounter ? undefined : rows)),
    );
  }

  /** Lists namespaces in byte order. If retention overtakes the listing, it continues after the last name. */
  async *namespaces(listing: NamespaceListing, slices: TimeSlices = UNSLICED): AsyncGenerator<NamespaceCount> {
    for (let last = listing.after; ;) {
      const { firstCounter } = this.first;
      try {
        for await (const row of listNamespaces(this, { ...listing, after: last }, slices)) {
          last = Buffer.from(row.name).toString();
          if (last !== ERASED_NAMESPACE) yield row;
        }
        return;
      } catch (error) {
        if (!isOvertaken(error, this.group, firstCounter)) throw error;
      }
    }
  }

  /** Yields the direct and indirect descendants of an event up to a committed record. See `descendantsOf`. */
  descendants(
    ancestor: Ancestor,
    through: LogIndex,
    slices: TimeSlices = UNSLICED,
  ): AsyncGenerator<readonly Descendant[], void, undefined> {
    return descendantsOf(ancestor, through, this.index, slices);
  }

  /** The copies of a consumer group's parked events that have counters in a range, in order. */
  parkedCopies(
    group: string,
    range: CounterRange,
    slices: TimeSlices,
  ): AsyncGenerator<readonly Event[], void, undefined> {
    return parkedCopies({ group: this.group, index: this.index, slices }, group, range);
  }

  /** Uses 53 random bits, so that ids are not reused even after the stream is restored to an earlier state. */
  private newProducerId(): number {
    const { random } = this.options;
    let id = Math.floor(random() * 2 ** 21) * 2 ** 32 + Math.floor(random() * 2 ** 32);
    while (id === 0 || this.state.producers.get(id) !== undefined) id = (id + 1) % 2 ** 53;
    return id;
  }
}
