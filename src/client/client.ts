import { setMaxListeners } from 'node:events';
import { checkRuntime } from '../base/index.ts';
import { RUN_BASES } from '../operations/index.ts';
import { Access } from './admin/access.ts';
import { addTags, type TagAddition } from './admin/added-tags.ts';
import { Channel } from './admin/channel.ts';
import { type EraseOptions, type Erasure, type ErasureSelector, erase } from './admin/erasure.ts';
import { RecurringSchedule } from './admin/recurring.ts';
import { type ScheduledOptions, scheduledEvents } from './admin/schedule.ts';
import { StreamCalls } from './admin/stream-calls.ts';
import { Webhook } from './admin/webhook.ts';
import { Aggregate } from './aggregates/aggregate.ts';
import type { CommandOptions, CommandTarget, Decide } from './aggregates/command.ts';
import { type Aggregates, changeJointly, type JointReceipt, type StatesOf } from './aggregates/joint-change.ts';
import type { AggregateOptions, Evolve } from './aggregates/model.ts';
import type { AggregateScope } from './aggregates/scope.ts';
import { type AggregateContext, SharedAggregateState } from './aggregates/shared-state.ts';
import { type ClientOptions, contextForStream, contextOf } from './client-options.ts';
import { isFeatureActive } from './connection/call-with-retry.ts';
import type { ClientContext } from './connection/client-context.ts';
import { ConnectionPool } from './connection/connection-pool.ts';
import { MemberDiscovery } from './connection/member-discovery.ts';
import { resumableRead } from './connection/resumable-read.ts';
import { clientClosed } from './connection/retry-state.ts';
import { RunningWorkers } from './connection/running-workers.ts';
import { type CallOptions, signalOf } from './connection/signals.ts';
import { ConsumerGroup } from './consumers/consumer-group.ts';
import type { GroupOptions } from './consumers/group-options.ts';
import { fetchOutlook } from './imports/import-calls.ts';
import type { ImportOptions, ImportReport, ImportSource, ImportVerification } from './imports/import-types.ts';
import { importedRanges } from './imports/imported-events.ts';
import { Receivers } from './imports/receivers.ts';
import { runImport } from './imports/run-import.ts';
import { verifyImport } from './imports/verify-import.ts';
import { checkOptions, checkText } from './options/arguments.ts';
import type { Metadata } from './options/metadata.ts';
import type { StandardSchema } from './options/standard-schema.ts';
import type { AppendOptions } from './produce/append-options.ts';
import { type DefaultMetadata, defaultsFrom } from './produce/default-metadata.ts';
import { UNTYPED_FORM } from './produce/event-form.ts';
import { type EventInput, toNewEvent, toNewEvents } from './produce/event-input.ts';
import { Producer } from './produce/producer.ts';
import { ProducerIdentity } from './produce/producer-identity.ts';
import { Publisher } from './produce/publisher.ts';
import type { Receipt } from './produce/receipt.ts';
import { stopProjections } from './projections/local-instances.ts';
import { Projection } from './projections/projection.ts';
import type { ProjectionOptions } from './projections/projection-options.ts';
import { type Event, EventIterator } from './read/event.ts';
import { EventRead } from './read/event-read.ts';
import { getEvent } from './read/get-event.ts';
import { NamespaceRead, type NamespaceSummary, type NamespacesOptions } from './read/namespaces.ts';
import type { ReadOptions } from './read/read-options.ts';
import type { SignalSchemas, TaskDefinition } from './tasks/definition.ts';
import { Task } from './tasks/task.ts';
import type { EventDefinitions } from './typed/event-definitions.ts';
import type { EventSchemas } from './typed/event-types.ts';
import { TagCoverage } from './typed/migration/tag-coverage.ts';
import { TypedClient } from './typed/typed-client.ts';

/** Passes a context from `forStream` to the constructor without making it a public option. */
const INHERITED = new WeakMap<ClientOptions, ClientContext>();

/**
 * A client for one stream of a cluster. Calls fail with a FlotillaError; check its `code` and `retryable`.
 *
 * The client connects on first use and stays connected until `close()` or the end of an `await using` block. After its
 * first append, it keeps the process alive until it is closed.
 * @example
 * const client = new FlotillaClient({ hosts: 'node1,node2', stream: 'orders' });
 */
export class FlotillaClient extends StreamCalls implements AsyncDisposable {
  /** Manages the API keys, users and tokens of a secured cluster. */
  readonly access: Access;
  /** @internal */
  protected readonly context: AggregateContext;
  private readonly producer: Producer;
  private readonly commandTarget: CommandTarget<EventInput>;
  private readonly publisher: Publisher;
  /** The open producers. */
  private readonly producers = new Set<Producer>();
  private readonly closing = new AbortController();
  private readonly coverage: TagCoverage;
  private readonly members: MemberDiscovery;

  constructor(options: ClientOptions = {}) {
    super();
    checkRuntime(process.versions);
    // Remove the listener limit, because every call in flight adds a listener to this signal.
    setMaxListeners(0, this.closing.signal);
    const inherited = INHERITED.get(options);
    const context = inherited ?? contextOf(options);
    const pool = inherited?.pool ?? new ConnectionPool(context);
    pool.join(this.closing.signal);
    const onConnected = (address: string): void => this.members.connected(address);
    this.context = Object.assign({}, context, {
      aggregates: new SharedAggregateState(context.aggregateCacheBytes),
      closing: this.closing.signal,
      workers: new RunningWorkers(),
      enqueues: new Set<Promise<unknown>>(),
      pool,
      onConnected,
    });
    this.coverage = new TagCoverage(this.context);
    this.members = new MemberDiscovery(this.context);
    this.access = new Access(this.context);
    this.publisher = new Publisher(this.context);
    this.producer = this.startProducer(ProducerIdentity.unnamed());
    this.commandTarget = { producer: this.producer, context: this.context, form: UNTYPED_FORM };
  }

  /**
   * Returns a new client for another stream, without contacting the cluster. It has this client's options and shares
   * its connections, so that calls to different streams travel in the same messages. Close each client separately; the
   * connections close with the last one.
   * @example
   * await using orders = client.forStream('orders');
   */
  forStream(stream: string): FlotillaClient {
    if (this.closing.signal.aborted) throw clientClosed();
    const options = {};
    INHERITED.set(options, contextForStream(this.context, stream));
    return new FlotillaClient(options);
  }

  /**
   * Returns a view of this client that adds metadata to every event that it appends. An event's own keys win, and a
   * retry with other default metadata is still a duplicate. The view is cheap enough to create per request, and closing
   * it has no effect.
   * @example
   * await client.withMetadata({ user: 'u7' }).produce({ namespace: '/orders/7' });
   */
  withMetadata(metadata: DefaultMetadata): FlotillaClient {
    return this.viewWith(defaultsFrom(metadata, this.commandTarget.defaults), () => Promise.resolve());
  }

  /**
   * Appends one event. Automatic retries do not create duplicates. See {@link Producer.produce}.
   * @example
   * const { id } = await client.produce({ namespace: '/orders/7', data: { total: 42 } });
   */
  produce(event: EventInput, options?: AppendOptions): Promise<Receipt> {
    return this.producer.submit(() => [toNewEvent(event, 'event')], options, this.commandTarget.defaults);
  }

  /**
   * Appends events as one atomic batch, optionally with conditions. See {@link Producer.append}.
   * @example
   * await client.append([{ namespace: '/users/ann' }], { expectNone: '/users/ann' });
   */
  append(events: readonly EventInput[], options?: AppendOptions): Promise<Receipt> {
    return this.producer.submit(() => toNewEvents(events), options, this.commandTarget.defaults);
  }

  /**
   * Sends non-durable events, in call order and at most once, to open tails that set `nonDurable`. The events are not
   * stored and have no id. Returns the number of nodes that accepted them for a listener. A call carries up to 1 MiB,
   * or one larger event. The order holds while the leader stays the same, and not relative to stored events. Schemas
   * apply, without dead letters. Single-writer streams are not supported.
   * @example
   * await client.publish([{ namespace: '/typing/ann' }]);
   */
  publish(events: readonly EventInput[], options?: CallOptions): Promise<number> {
    return this.publisher.publish(events, options, this.commandTarget.defaults);
  }

  /** Appends events with `event` as their parent. See {@link Producer.respond}. */
  respond(event: Pick<Event, 'id'>, events: readonly EventInput[], options?: AppendOptions): Promise<Receipt> {
    return this.producer.submitResponse(event, events, options, this.commandTarget.defaults);
  }

  /**
   * Opens a named producer, whose sequence survives restarts, and fences its previous instance. `lastSequence` counts
   * its stored batches. It closes with the client, but close it earlier if you open many.
   *
   * A producer needs no name to deduplicate retries: {@link produce} and {@link append} already do that.
   * @example
   * const importer = await client.openProducer('importer');
   */
  async openProducer(name = '', options: CallOptions = {}): Promise<Producer> {
    checkText(name, 'name');
    const identity = await ProducerIdentity.open(this.context, name, signalOf(options));
    if (this.closing.signal.aborted) throw clientClosed();
    return this.startProducer(identity, this.commandTarget.defaults);
  }

  /**
   * Appends the rows that a source yields after the import's cursor, which is stored atomically with their events.
   * After any failure, call it again to continue. If another run advances the import, the source is called again.
   * @example
   * await client.import('orders', async function* (cursor) {
   *   for await (const row of rowsAfter(cursor)) yield { cursor: row.id, event: toEvent(row) };
   * });
   */
  import<Cursor = string>(
    name: string,
    source: ImportSource<Cursor>,
    options: ImportOptions<Cursor> = {},
  ): Promise<ImportReport<Cursor>> {
    return runImport(this.commandTarget, name, source, options);
  }

  /**
   * Reads a source from its start, and compares it with the events of an import, in order.
   * @example
   * const { ok, differences } = await client.verifyImport('orders', source);
   */
  verifyImport<Cursor = string>(
    name: string,
    source: ImportSource<Cursor>,
    options: CallOptions = {},
  ): Promise<ImportVerification<Cursor>> {
    return verifyImport(this.commandTarget, name, source, options);
  }

  /** @internal Lets a resumed import find the new ids of parents. */
  importedRanges(name: string, options: CallOptions = {}): ReturnType<typeof importedRanges> {
    return importedRanges(this.context, name, options);
  }

  /** @internal For an import without a name. */
  async receivers(options: CallOptions = {}): Promise<Receivers> {
    const signal = signalOf(options);
    return await Receivers.list(this.context, { signal }, await fetchOutlook(this.context, signal));
  }

  /** Returns a handle to a consumer group without contacting the cluster. See {@link ConsumerGroup.run}. */
  group(name: string, options: GroupOptions = {}): ConsumerGroup {
    const { commandTarget } = this;
    return new ConsumerGroup(commandTarget, name, options, { defaults: commandTarget.defaults, ...UNTYPED_FORM });
  }

  /**
   * Returns a handle to a task without contacting the cluster. See {@link defineTask}.
   * @example
   * const { text } = await (await client.task(extract).start(doc)).result();
   */
  task<Input extends StandardSchema, Output extends StandardSchema, Signals extends SignalSchemas>(
    definition: TaskDefinition<Input, Output, Signals>,
  ): Task<Input, Output, Signals> {
    return new Task(this, definition);
  }

  /** @internal For tasks. */
  keepsRunBases(): Promise<boolean> {
    return isFeatureActive(this.context, RUN_BASES);
  }

  /**
   * Returns an {@link Aggregate} that folds the events of a namespace subtree, of globs or of a query into a state.
   * @example
   * const account = client.aggregate('/accounts/ann', 0, (sum, event) => sum + Number(event.value()));
   */
  aggregate<State>(
    of: AggregateScope,
    initial: State,
    evolve: Evolve<State, Event>,
    options?: AggregateOptions<State>,
  ): Aggregate<State, Event, EventInput> {
    return new Aggregate(this.commandTarget, { of, form: UNTYPED_FORM, initial, evolve, options });
  }

  /**
   * Like {@link Aggregate.change}, but decides on up to 512 aggregates of this stream. The events are appended only if
   * none of them has changed. An array of aggregates gives an array of states.
   * @example
   * await client.change({ from, to }, ({ from }) => (from >= 80 ? [withdrawn, deposited] : []));
   */
  change<const Given extends Aggregates>(
    aggregates: Given,
    decide: Decide<StatesOf<Given>, EventInput>,
    options: CommandOptions = {},
  ): Promise<JointReceipt<Given> | undefined> {
    return changeJointly(this.commandTarget, aggregates, decide, options);
  }

  /** @internal Adds tags to stored events. Applications use `migrate()`. */
  addTags(events: readonly TagAddition[], options?: CallOptions): ReturnType<typeof addTags> {
    return addTags(this.context, events, options);
  }

  /**
   * Returns a handle to a projection without contacting the cluster. See {@link Projection.run}.
   * @example
   * await client.projection('totals', { glob: '/orders/**' }).run((events) => addToTotals(events));
   */
  projection(name: string, options: ProjectionOptions = {}): Projection {
    return new Projection(this.context, name, options, UNTYPED_FORM);
  }

  /**
   * Permanently erases the selected events and their copies. When it resolves, no new read returns them. Each replica
   * then removes them from its files; see {@link Erasure.purged}. Requires the `erase` permission. After
   * OUTCOME_UNKNOWN, some events may be erased, so repeat the call.
   *
   * @example
   * const erasure = await client.erase({ tags: ['customer:7'] }, { reason: 'request 481' });
   */
  erase(selector: ErasureSelector, options: EraseOptions = {}): Promise<Erasure> {
    return erase(this.context, selector, options);
  }

  /** Returns a client that checks events at compile time and at run time. See {@link defineEvents}. */
  typed<Schemas extends EventSchemas, IsStrict extends boolean = boolean>(
    events: EventDefinitions<Schemas, IsStrict>,
  ): TypedClient<Schemas, IsStrict> {
    return new TypedClient(this, this.commandTarget, this.coverage, events);
  }

  /** Returns a handle to a channel without contacting the cluster. */
  channel(name: string): Channel {
    checkText(name, 'name');
    return new Channel(this.context, name);
  }

  /**
   * Returns a handle to a recurring schedule without contacting the cluster.
   *
   * @example
   * await client.recurring('poll').set({ everyMs: 60_000, event: { namespace: '/feeds/due' } });
   */
  recurring(name: string): RecurringSchedule {
    return new RecurringSchedule(this.context, name, { defaults: this.commandTarget.defaults, ...UNTYPED_FORM });
  }

  /** Returns a handle to a webhook without contacting the cluster. */
  webhook(name: string): Webhook {
    return new Webhook(this.context, name);
  }

  /** Lists the events whose `deliverAt` or `delayMs` is not yet due, earliest first. */
  scheduled(options: ScheduledOptions = {}): AsyncGenerator<Event, void, undefined> {
    return scheduledEvents(this.context, options);
  }

  /** False when too many appends are pending. Await {@link drained} before producing more. */
  get writable(): boolean {
    return this.producer.writable;
  }

  /** Returns a promise that resolves once {@link writable} is true, or undefined if it already is. */
  drained(options?: CallOptions): Promise<void> | undefined {
    return this.producer.drained(options);
  }

  /**
   * Reads committed events in id order, or backwards, with backpressure. If the connection is lost, the read resumes
   * without gaps or duplicates. The iterator throws a FlotillaError if the read is rejected (invalid glob, unknown
   * position) or makes no progress for `timeoutMs`.
   * @example
   * for await (const event of client.read({ glob: '/orders/*' })) console.log(event.id, event.value());
   */
  read(options: ReadOptions = {}): EventIterator {
    const stop = new AbortController();
    return new EventIterator(this.batches(options, stop.signal), () => stop.abort());
  }

  /**
   * Like {@link read}, but continues with new events as they are committed.
   * @example
   * for await (const event of client.tail({ fromNow: true })) console.log(event.namespace);
   */
  tail(options: Omit<ReadOptions, 'tail'> = {}): EventIterator {
    checkOptions(options, {});
    return this.read({ ...options, tail: true });
  }

  /** Like {@link read}, but yields arrays of events. This is the fastest way to read in bulk. */
  readBatches(options: ReadOptions = {}): AsyncGenerator<Event[], void, undefined> {
    return this.batches(options);
  }

  /**
   * Returns an event by id (25 digits or `counter.actor`), or rejects with NOT_FOUND.
   * @example
   * const event = await client.get('12345.1');
   */
  get(id: string, options: CallOptions = {}): Promise<Event> {
    return getEvent(this.context, id, options);
  }

  /** Lists the namespaces that match a glob in byte order, with event counts from the responding node. */
  async *namespaces(glob?: string, options: NamespacesOptions = {}): AsyncGenerator<NamespaceSummary, void, undefined> {
    const begin = (): NamespaceRead => new NamespaceRead(this.context.stream, glob, options);
    for await (const namespaces of resumableRead(this.context, begin)) yield* namespaces;
  }

  /**
   * Stops workers and projections, whose running handlers can use the client meanwhile. Then ends reads with CANCELLED,
   * waits for pending appends to complete or time out, and disconnects.
   */
  async close(): Promise<void> {
    // Workers stop first, because a handler may be waiting for a projection.
    const working = this.context.workers?.stop();
    if (working !== undefined) await working;
    const stopping = stopProjections(this.context);
    if (stopping !== undefined) await stopping;
    const { enqueues } = this.context;
    if (enqueues?.size) await Promise.allSettled(enqueues);
    this.closing.abort();
    await Promise.all([this.publisher, ...this.producers].map((each) => each.close()));
    this.context.pool.leave(this.closing.signal);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** @internal Hides the open calls, whose request headers contain the credential. */
  [Symbol.for('nodejs.util.inspect.custom')](): string {
    return `FlotillaClient(${this.context.hosts.all.join()}/${this.context.stream})`;
  }

  /** A view can share all state by copying the fields, because none of them is reassigned. */
  private viewWith(defaults: Metadata | undefined, close: () => Promise<void>): FlotillaClient {
    const { producer, context, form } = this.commandTarget;
    const forStream = (stream: string): FlotillaClient => {
      const client = this.forStream(stream);
      return client.viewWith(defaults, () => client.close());
    };
    const commandTarget = { producer, context, form, defaults };
    const view = Object.create(FlotillaClient.prototype);
    // A method that was replaced on this instance may be bound to it, and would then skip the defaults.
    for (const [name, value] of Object.entries(this)) if (!(name in FlotillaClient.prototype)) view[name] = value;
    return Object.assign(view, { commandTarget, close, forStream });
  }

  private startProducer(identity: ProducerIdentity, defaults?: Metadata): Producer {
    const producer = new Producer(this.context, identity, () => void this.producers.delete(producer), defaults);
    this.producers.add(producer);
    return producer;
  }

  private batches(options: ReadOptions, stop?: AbortSignal): AsyncGenerator<Event[], void, undefined> {
    const { context } = this;
    const batches = resumableRead(context, () => new EventRead(context, options), stop);
    return context.cluster.security.handlers?.iterate(batches) ?? batches;
  }
}
