import { setMaxListeners } from 'node:events';
import { proto } from '../wire/index.js';
import { Access } from './access.js';
import {
  createStream,
  deleteStream,
  listStreams,
  type NewStreamOptions,
  type StreamChanges,
  type StreamInfo,
  type StreamSummary,
  streamChangesToProto,
  streamInfoFrom,
} from './admin.js';
import { Aggregate, type AggregateOptions, type Evolve } from './aggregates/aggregate.js';
import type { AggregateScope } from './aggregates/scope.js';
import { checkOptions, checkText } from './arguments.js';
import { Channel, type ChannelInfo, channelsOf } from './channel.js';
import { type ClientOptions, contextOf } from './client-options.js';
import { askInTurn } from './connection/ask-in-turn.js';
import { type ClientContext, clientClosed } from './connection/attempts.js';
import { ConnectionPool } from './connection/connection-pool.js';
import { LearnedMembers } from './connection/learned-members.js';
import { readInTurn } from './connection/read-in-turn.js';
import { type CallOptions, signalOf } from './connection/signals.js';
import { ConsumerGroup } from './groups/consumer-group.js';
import { type GroupInfo, infoOf } from './groups/group-info.js';
import type { GroupOptions } from './groups/group-options.js';
import {
  type BalanceOptions,
  balanceStreams,
  drainMember,
  formCluster,
  type NodeStatus,
  nodeStatusFrom,
  removeMember,
  type StreamMove,
  transferLeadership,
} from './members.js';
import type { AppendOptions } from './produce/append-options.js';
import type { EventInput } from './produce/event-input.js';
import { Producer } from './produce/producer.js';
import { ProducerIdentity } from './produce/producer-identity.js';
import { Publisher } from './produce/publisher.js';
import type { Receipt } from './produce/receipt.js';
import { type CatalogueCopy, readCatalogue } from './read/catalogue-read.js';
import { type Event, EventIterator } from './read/event.js';
import { EventRead } from './read/event-read.js';
import { getEvent } from './read/get-event.js';
import { type LogOptions, type LogPart, LogRead } from './read/log-read.js';
import { NamespaceRead, type NamespaceSummary, type NamespacesOptions } from './read/namespaces.js';
import type { ReadOptions } from './read/read-options.js';
import { type Trace, type TraceOptions, traceEvent } from './read/trace.js';
import { type LogCopy, type RestoreLogOptions, restoreLog } from './restore-log.js';
import { cancelScheduled, type ScheduledOptions, scheduledEvents } from './schedule.js';
import type { EventDefinitions } from './typed/event-definitions.js';
import { AS_IT_IS } from './typed/event-form.js';
import type { EventSchemas } from './typed/event-types.js';
import { TypedClient } from './typed/typed-client.js';
import { Webhook, type WebhookInfo, webhooksOf } from './webhook.js';

const CLUSTER = proto.ClusterServiceDefinition;
const GROUP = proto.GroupServiceDefinition;
const STREAM = proto.StreamServiceDefinition;

/**
 * A client for one stream of a cluster. Calls fail with a FlotillaError; check its `code` and `retryable`.
 *
 * The client connects on first use and stays connected until `close()` or the end of an `await using` block. After its
 * first append, it keeps the process alive until it is closed.
 * @example
 * const client = new FlotillaClient({ hosts: 'node1,node2', stream: 'orders' });
 */
export class FlotillaClient implements AsyncDisposable {
  /** Manages the API keys, users and tokens of a secured cluster. */
  readonly access: Access;
  private readonly context: ClientContext;
  private readonly producer: Producer;
  private readonly publisher: Publisher;
  /** Those that are open. */
  private readonly producers = new Set<Producer>();
  private readonly closing = new AbortController();
  private readonly members: LearnedMembers;

  constructor(options: ClientOptions = {}) {
    // Each call that is under way listens.
    setMaxListeners(0, this.closing.signal);
    const context = { closing: this.closing.signal, workers: new Set<Promise<void>>(), ...contextOf(options) };
    const onConnected = (address: string): void => void this.members.connected(address);
    this.context = { ...context, pool: new ConnectionPool(context), onConnected };
    this.members = new LearnedMembers(this.context);
    this.access = new Access(this.context);
    this.publisher = new Publisher(this.context);
    this.producer = this.startProducer(ProducerIdentity.unnamed());
  }

  /**
   * Appends one event. Automatic retries do not create duplicates. See {@link Producer.produce}.
   * @example
   * const { id } = await client.produce({ namespace: '/orders/7', data: { total: 42 } });
   */
  produce(event: EventInput, options?: CallOptions): Promise<Receipt> {
    return this.producer.produce(event, options);
  }

  /**
   * Appends events as one atomic batch, optionally with conditions. See {@link Producer.append}.
   * @example
   * await client.append([{ namespace: '/users/ann' }], { expectNone: '/users/ann' });
   */
  append(events: readonly EventInput[], options?: AppendOptions): Promise<Receipt> {
    return this.producer.append(events, options);
  }

  /**
   * Sends non-durable events, in call order and at most once, to open tails that set `nonDurable`. The events are not
   * stored and have no id. Returns the number of nodes that accepted them for a listener.
   * @example
   * await client.publish([{ namespace: '/typing/ann' }]);
   */
  publish(events: readonly EventInput[], options?: CallOptions): Promise<number> {
    return this.publisher.publish(events, options);
  }

  /** Appends events with `event` as their parent. See {@link Producer.respond}. */
  respond(event: Pick<Event, 'id'>, events: readonly EventInput[], options?: AppendOptions): Promise<Receipt> {
    return this.producer.respond(event, events, options);
  }

  /**
   * Opens a named producer, whose sequence survives restarts, and fences its previous instance. `lastSequence` counts
   * its stored batches. It closes with the client, but close it earlier if you open many.
   *
   * Omitting the name is deprecated: {@link produce} and {@link append} already deduplicate retries.
   * @example
   * const importer = await client.openProducer('importer');
   */
  async openProducer(name = '', options: CallOptions = {}): Promise<Producer> {
    checkText(name, 'name');
    const identity = await ProducerIdentity.open(this.context, name, signalOf(options));
    if (this.closing.signal.aborted) throw clientClosed();
    return this.startProducer(identity);
  }

  /** Returns a handle to a consumer group without contacting the cluster. See {@link ConsumerGroup.run}. */
  group(name: string, options: GroupOptions = {}): ConsumerGroup {
    return new ConsumerGroup(this.context, name, options, AS_IT_IS);
  }

  /**
   * Returns an {@link Aggregate} that folds the events of a namespace subtree, or of globs, into a state.
   * @example
   * const account = client.aggregate('/accounts/ann', 0, (sum, event) => sum + Number(event.json()));
   */
  aggregate<State>(
    of: AggregateScope,
    initial: State,
    evolve: Evolve<State, Event>,
    options?: AggregateOptions<State>,
  ): Aggregate<State, Event, EventInput> {
    return new Aggregate(this, this.context, AS_IT_IS, { of, initial, evolve, options });
  }

  /** Returns a client that checks events at compile time and at run time. See {@link defineEvents}. */
  typed<Schemas extends EventSchemas>(events: EventDefinitions<Schemas>): TypedClient<Schemas> {
    return new TypedClient(this, this.context, events);
  }

  /** Lists the stream's consumer groups by name. */
  async groups(options: CallOptions = {}): Promise<GroupInfo[]> {
    const request = { stream: this.context.stream };
    const { groups } = await askInTurn(this.context, GROUP, 'listGroups', request, {
      isRead: true,
      signal: signalOf(options),
    });
    return groups.map((group) => infoOf({ group }));
  }

  /** Returns a handle to a channel without contacting the cluster. */
  channel(name: string): Channel {
    checkText(name, 'name');
    return new Channel(this.context, name);
  }

  /** Lists the stream's channels by name. */
  channels(options: CallOptions = {}): Promise<ChannelInfo[]> {
    return channelsOf(this.context, options);
  }

  /** Returns a handle to a webhook without contacting the cluster. */
  webhook(name: string): Webhook {
    return new Webhook(this.context, name);
  }

  /** Lists the stream's webhooks by name. */
  webhooks(options: CallOptions = {}): Promise<WebhookInfo[]> {
    return webhooksOf(this.context, options);
  }

  /** Lists the events whose `deliverAt` or `delayMs` is not yet due, earliest first. */
  scheduled(options: ScheduledOptions = {}): AsyncGenerator<Event, void, undefined> {
    return scheduledEvents(this.context, options);
  }

  /** Cancels the delivery of a scheduled event. Rejects with NOT_FOUND if it is already due or was cancelled. */
  cancelScheduled(id: string, options: CallOptions = {}): Promise<void> {
    return cancelScheduled(this.context, id, options);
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
   * for await (const event of client.read({ glob: '/orders/*' })) console.log(event.id, event.json());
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

  /**
   * Returns the tree of an event's descendants or, with `up`, its ancestors. Rejects with NOT_FOUND for an unknown id.
   * @example
   * const { root } = await client.trace('12345.1', { depth: 2 });
   */
  trace(id: string, options: TraceOptions = {}): Promise<Trace> {
    return traceEvent(this.context, id, options);
  }

  /** Reads the raw committed log, as used for backups. Fails like {@link read}. */
  readLog(options: LogOptions = {}): AsyncGenerator<LogPart, void, undefined> {
    return readInTurn(this.context, () => new LogRead(this.context.stream, options));
  }

  /** Reads the list of streams and the accounts for a backup. Requires `admin` for the whole cluster. */
  readCatalogue(options: CallOptions = {}): Promise<CatalogueCopy> {
    return readCatalogue(this.context, options);
  }

  /**
   * Creates a stream from a log copy, preserving ids, timestamps and consumer groups. The stream becomes readable, and
   * the call resolves, once a majority of replicas has all of it. Can reject with ALREADY_EXISTS or OUTCOME_UNKNOWN.
   */
  restoreLog(name: string, copy: LogCopy, options: RestoreLogOptions = {}): Promise<{ readonly incarnation: string }> {
    return restoreLog(this.context, name, copy, options);
  }

  /** Lists the namespaces that match a glob in byte order, with event counts from the responding node. */
  async *namespaces(glob?: string, options: NamespacesOptions = {}): AsyncGenerator<NamespaceSummary, void, undefined> {
    const begin = (): NamespaceRead => new NamespaceRead(this.context.stream, glob, options);
    for await (const namespaces of readInTurn(this.context, begin)) yield* namespaces;
  }

  /** Returns the status of each cluster member according to the responding node. */
  async status(options: CallOptions = {}): Promise<NodeStatus[]> {
    const asking = { isRead: true, signal: signalOf(options) };
    const { nodes } = await askInTurn(this.context, CLUSTER, 'getStatus', { localOnly: false }, asking);
    this.members.learn(nodes);
    return nodes.map(nodeStatusFrom);
  }

  /**
   * Forms the cluster without the unreachable nodes at the given addresses and returns the founding members. Rejects
   * with INVALID_ARGUMENT if no node is waiting for them, and with QUORUM_AT_RISK if two clusters could form.
   */
  async formCluster(without: readonly string[], options: CallOptions = {}): Promise<number[]> {
    return await formCluster(this.context, without, options);
  }

  /**
   * Permanently removes a cluster member and returns the remaining voters. Rejects with QUORUM_AT_RISK if too few of
   * them are reachable.
   */
  async removeMember(actor: number, options: CallOptions = {}): Promise<number[]> {
    return await removeMember(this.context, actor, options);
  }

  /** Transfers leadership to `actor`, or to the best candidate. Returns the new leader, if known. */
  async transferLeadership(actor = 0, options: CallOptions = {}): Promise<number | undefined> {
    return await transferLeadership(this.context, actor, options);
  }

  /**
   * Moves leadership away from a member until {@link endDrain}, for example before maintenance. Its replicas stay.
   * Returns the streams that it still leads because no other eligible member has a replica. Rejects with QUORUM_AT_RISK
   * if no other member can lead, and with OUTCOME_UNKNOWN on timeout.
   */
  async drainMember(actor: number, options: CallOptions = {}): Promise<string[]> {
    return await drainMember(this.context, { actorId: actor, end: false }, options);
  }

  /** Lets a drained member lead its share of the streams again. */
  async endDrain(actor: number, options: CallOptions = {}): Promise<void> {
    await drainMember(this.context, { actorId: actor, end: true }, options);
  }

  /** Starts spreading replicas and leaders evenly and returns the moves. With `dryRun`, nothing moves. */
  async balanceStreams(options: BalanceOptions & CallOptions = {}): Promise<StreamMove[]> {
    return await balanceStreams(this.context, options);
  }

  /**
   * Creates a stream and resolves once it accepts events. Use it with `new FlotillaClient({ stream: name })`. Rejects
   * with ALREADY_EXISTS if the name is taken, and with OUTCOME_UNKNOWN if it may exist or is not ready yet.
   * @example
   * await client.createStream('orders', { replicas: 3 });
   */
  createStream(name: string, options: NewStreamOptions & CallOptions = {}): Promise<StreamSummary> {
    return createStream(this.context, name, options);
  }

  /** Lists the cluster's streams in creation order. */
  async streams(options: CallOptions = {}): Promise<StreamSummary[]> {
    return await listStreams(this.context, options);
  }

  /** Permanently deletes a stream and its data, freeing its name. Rejects with NOT_FOUND for an unknown stream. */
  async deleteStream(name: string, options: CallOptions = {}): Promise<void> {
    await deleteStream(this.context, name, options);
    if (name === this.context.stream) this.context.incarnation.forget();
  }

  /** Returns the stream's state and settings according to the responding node. */
  async stream(options: CallOptions = {}): Promise<StreamInfo> {
    const { stream } = this.context;
    return streamInfoFrom(
      await askInTurn(this.context, STREAM, 'getStream', { stream }, { isRead: true, signal: signalOf(options) }),
    );
  }

  /**
   * Changes the stream's settings and returns its state once a majority has the change. Omitted settings are unchanged,
   * and `null` removes a limit. Rejects with OUTCOME_UNKNOWN if the change cannot be confirmed.
   * @example
   * await client.setStream({ maxEvents: 1_000_000, maxBytes: null });
   */
  async setStream(changes: StreamChanges, options: CallOptions = {}): Promise<StreamInfo> {
    const request = { stream: this.context.stream, settings: streamChangesToProto(changes) };
    return streamInfoFrom(await askInTurn(this.context, STREAM, 'setStream', request, { signal: signalOf(options) }));
  }

  /** Ends reads with CANCELLED, stops workers, waits for pending appends to complete or time out, and disconnects. */
  async close(): Promise<void> {
    this.closing.abort();
    this.context.pool.close(clientClosed());
    await Promise.all([this.publisher, ...this.producers].map((each) => each.close()));
    await Promise.allSettled(this.context.workers ?? []);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  private startProducer(identity: ProducerIdentity): Producer {
    const producer = new Producer(this.context, identity, () => void this.producers.delete(producer));
    this.producers.add(producer);
    return producer;
  }

  private batches(options: ReadOptions, stop?: AbortSignal): AsyncGenerator<Event[], void, undefined> {
    return readInTurn(this.context, () => new EventRead(this.context, options), stop);
  }
}
