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
import { Aggregate, type AggregateScope, type Evolve } from './aggregate.js';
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
import { type Event, EventIterator } from './read/event.js';
import { EventRead } from './read/event-read.js';
import { getEvent } from './read/get-event.js';
import { type LogOptions, type LogPart, LogRead } from './read/log-read.js';
import { NamespaceRead, type NamespaceSummary, type NamespacesOptions } from './read/namespaces.js';
import type { ReadOptions } from './read/read-options.js';
import { type Trace, type TraceOptions, traceEvent } from './read/trace.js';
import { type LogCopy, type RestoreLogOptions, restoreLog } from './restore-log.js';
import type { EventDefinitions } from './typed/event-definitions.js';
import { AS_IT_IS } from './typed/event-form.js';
import type { EventSchemas } from './typed/event-types.js';
import { TypedClient } from './typed/typed-client.js';
import { Webhook, type WebhookInfo, webhooksOf } from './webhook.js';

const CLUSTER = proto.ClusterServiceDefinition;
const GROUP = proto.GroupServiceDefinition;
const STREAM = proto.StreamServiceDefinition;

/**
 * Produces to and reads from one stream of a cluster. All failures are FlotillaErrors: `code` says what failed,
 * `retryable` whether the same call certainly had no effect and may succeed later.
 *
 * A client connects with its first call and keeps its connections until `close()`, or the end of an `await using`
 * block. Once it has appended, it keeps the process alive until then.
 */
export class FlotillaClient implements AsyncDisposable {
  /** Who may call the cluster, where it has a key. */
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
    const context = { closing: this.closing.signal, ...contextOf(options) };
    const onConnected = (address: string): void => void this.members.connected(address);
    this.context = { ...context, pool: new ConnectionPool(context), onConnected };
    this.members = new LearnedMembers(this.context);
    this.access = new Access(this.context);
    this.publisher = new Publisher(this.context);
    this.producer = this.startProducer(ProducerIdentity.unnamed());
  }

  /** Appends one event, once, however often it had to be sent: see {@link Producer.produce}. */
  produce(event: EventInput, options?: CallOptions): Promise<Receipt> {
    return this.producer.produce(event, options);
  }

  /**
   * Appends events as one batch: all of them, next to each other, or none. With options only where something holds: see
   * {@link Producer.append}.
   */
  append(events: readonly EventInput[], options?: AppendOptions): Promise<Receipt> {
    return this.producer.append(events, options);
  }

  /**
   * Hands events to those who are listening now: tails with `nonDurable`. They are not stored, have no id, and come to
   * each at most once. Resolves with the number of nodes that took them for somebody. Calls keep their order.
   */
  publish(events: readonly EventInput[], options?: CallOptions): Promise<number> {
    return this.publisher.publish(events, options);
  }

  /** Appends what came of an event that was read: see {@link Producer.respond}. */
  respond(event: Pick<Event, 'id'>, events: readonly EventInput[], options?: AppendOptions): Promise<Receipt> {
    return this.producer.respond(event, events, options);
  }

  /**
   * Opens a producer that outlives its process. It goes on where the last holder of its name left off, and that holder
   * may append nothing from then on: `lastSequence` says how many batches of that name are in the stream. Close it
   * where many are opened; otherwise it ends with the client.
   *
   * Omitting the name is deprecated: {@link produce} and {@link append} already deduplicate retries.
   */
  async openProducer(name = '', options: CallOptions = {}): Promise<Producer> {
    checkText(name, 'name');
    const identity = await ProducerIdentity.open(this.context, name, signalOf(options));
    if (this.closing.signal.aborted) throw clientClosed();
    return this.startProducer(identity);
  }

  /**
   * A consumer group of the stream: see {@link ConsumerGroup.run}. Nothing happens before one of its methods is called.
   */
  group(name: string, options: GroupOptions = {}): ConsumerGroup {
    return new ConsumerGroup(this.context, name, options, AS_IT_IS);
  }

  /**
   * What events come to, those at and below a namespace or those that globs select: `evolve` makes a new state of the
   * one before it and an event. Its `change` appends what a decision makes of the state, unless others have changed
   * that in the meantime.
   */
  aggregate<State>(
    of: AggregateScope,
    initial: State,
    evolve: Evolve<State, Event>,
  ): Aggregate<State, Event, EventInput> {
    return new Aggregate(this, this.context, AS_IT_IS, { of, initial, evolve });
  }

  /**
   * This client in terms of events that were defined: their namespaces and data are checked by the compiler, and again
   * when they are written and read.
   */
  typed<Schemas extends EventSchemas>(events: EventDefinitions<Schemas>): TypedClient<Schemas> {
    return new TypedClient(this, this.context, events);
  }

  /** All consumer groups of the stream, by name. */
  async groups(options: CallOptions = {}): Promise<GroupInfo[]> {
    const request = { stream: this.context.stream };
    const { groups } = await askInTurn(this.context, GROUP, 'listGroups', request, {
      isRead: true,
      signal: signalOf(options),
    });
    return groups.map((group) => infoOf({ group }));
  }

  /** A channel of the stream. Nothing happens before one of its methods is called. */
  channel(name: string): Channel {
    checkText(name, 'name');
    return new Channel(this.context, name);
  }

  /** All channels of the stream, by name. */
  channels(options: CallOptions = {}): Promise<ChannelInfo[]> {
    return channelsOf(this.context, options);
  }

  /** A webhook of the stream. Nothing happens before one of its methods is called. */
  webhook(name: string): Webhook {
    return new Webhook(this.context, name);
  }

  /** All webhooks of the stream, by name. */
  webhooks(options: CallOptions = {}): Promise<WebhookInfo[]> {
    return webhooksOf(this.context, options);
  }

  /** Whether as much waits for receipts as should. */
  get writable(): boolean {
    return this.producer.writable;
  }

  /** Undefined where {@link writable}; else a promise of that. */
  drained(options?: CallOptions): Promise<void> | undefined {
    return this.producer.drained(options);
  }

  /**
   * Reads committed events in id order (or backwards), none skipped, none twice: after a lost connection it goes on by
   * itself behind the last event delivered. An iteration that isn't pulled stops the node by flow control.
   *
   * The iteration throws a FlotillaError where the read is refused (bad glob, unknown position), or got no further for
   * `timeoutMs`.
   */
  read(options: ReadOptions = {}): EventIterator {
    const stop = new AbortController();
    return new EventIterator(this.batches(options, stop.signal), () => stop.abort());
  }

  /** {@link read} with `tail`: new events follow as they are committed. */
  tail(options: Omit<ReadOptions, 'tail'> = {}): EventIterator {
    checkOptions(options, {});
    return this.read({ ...options, tail: true });
  }

  /** {@link read} by the batches in which events arrive: the fastest way to read much. */
  readBatches(options: ReadOptions = {}): AsyncGenerator<Event[], void, undefined> {
    return this.batches(options);
  }

  /**
   * One event by its id (25 digits, or `counter.actor`). Rejects with NOT_FOUND where the stream has none of that id.
   */
  get(id: string, options: CallOptions = {}): Promise<Event> {
    return getEvent(this.context, id, options);
  }

  /**
   * An event with all that it caused, directly or not, as a tree; with `up` what caused it instead. Rejects with
   * NOT_FOUND where the stream has none of that id.
   */
  trace(id: string, options: TraceOptions = {}): Promise<Trace> {
    return traceEvent(this.context, id, options);
  }

  /** Copies the log as it is stored, up to what is committed: what a backup consists of. Fails like {@link read}. */
  readLog(options: LogOptions = {}): AsyncGenerator<LogPart, void, undefined> {
    return readInTurn(this.context, () => new LogRead(this.context.stream, options));
  }

  /**
   * Makes a new stream of a copy, with the same ids, times and groups. Resolves when most of its replicas have all of
   * it; nobody can read it before. Rejects with ALREADY_EXISTS, and with OUTCOME_UNKNOWN where it may be there by now.
   */
  restoreLog(name: string, copy: LogCopy, options: RestoreLogOptions = {}): Promise<{ readonly incarnation: string }> {
    return restoreLog(this.context, name, copy, options);
  }

  /**
   * The namespaces that a glob matches, ascending by bytes, with what the stream holds of each; as one node knows it.
   */
  async *namespaces(glob?: string, options: NamespacesOptions = {}): AsyncGenerator<NamespaceSummary, void, undefined> {
    const begin = (): NamespaceRead => new NamespaceRead(this.context.stream, glob, options);
    for await (const namespaces of readInTurn(this.context, begin)) yield* namespaces;
  }

  /** The cluster's members as one of them sees them. */
  async status(options: CallOptions = {}): Promise<NodeStatus[]> {
    const { nodes } = await askInTurn(
      this.context,
      CLUSTER,
      'getStatus',
      { localOnly: false },
      { isRead: true, signal: signalOf(options) },
    );
    this.members.learn(nodes);
    return nodes.map(nodeStatusFrom);
  }

  /**
   * Lets a cluster that waits for founders which don't answer at `addresses` form without them. Resolves with its
   * founders when it has. Rejects with INVALID_ARGUMENT where no node waits for them, and with QUORUM_AT_RISK where two
   * clusters could come of it.
   */
  async formCluster(without: readonly string[], options: CallOptions = {}): Promise<number[]> {
    return await formCluster(this.context, without, options);
  }

  /**
   * Takes a member out of the cluster, for good. Resolves with the voters that are left. Rejects with QUORUM_AT_RISK
   * where they could not go on.
   */
  async removeMember(actor: number, options: CallOptions = {}): Promise<number[]> {
    return await removeMember(this.context, actor, options);
  }

  /**
   * Hands leadership to `actor`, or to the node that can take it best. Resolves with the leader after that, where it is
   * known.
   */
  async transferLeadership(actor = 0, options: CallOptions = {}): Promise<number | undefined> {
    return await transferLeadership(this.context, actor, options);
  }

  /**
   * Has a member lead nothing until {@link endDrain}, as before maintenance; its replicas stay. Resolves when it leads
   * nothing, with the names of those streams that it goes on leading because no other member that may has a replica.
   * Rejects with QUORUM_AT_RISK where no other member could lead, and with OUTCOME_UNKNOWN where it takes too long.
   */
  async drainMember(actor: number, options: CallOptions = {}): Promise<string[]> {
    return await drainMember(this.context, { actorId: actor, end: false }, options);
  }

  /** The member may lead again, and gets its share of that. */
  async endDrain(actor: number, options: CallOptions = {}): Promise<void> {
    await drainMember(this.context, { actorId: actor, end: true }, options);
  }

  /**
   * Gives the members an even share of the streams, and of leading them. Resolves with what moves from then on; with
   * `dryRun` nothing does.
   */
  async balanceStreams(options: BalanceOptions & CallOptions = {}): Promise<StreamMove[]> {
    return await balanceStreams(this.context, options);
  }

  /**
   * Makes a stream of the cluster, and resolves once it takes events: `new FlotillaClient({ stream: name })` writes to
   * it. Rejects with ALREADY_EXISTS where there is one of that name, and with OUTCOME_UNKNOWN where it may be there by
   * now, or takes no events yet.
   */
  createStream(name: string, options: NewStreamOptions & CallOptions = {}): Promise<StreamSummary> {
    return createStream(this.context, name, options);
  }

  /** All streams of the cluster, in the order in which they were made. */
  async streams(options: CallOptions = {}): Promise<StreamSummary[]> {
    return await listStreams(this.context, options);
  }

  /**
   * Deletes a stream with all that it holds, for good. Its name is free then. Rejects with NOT_FOUND where there is
   * none of that name.
   */
  async deleteStream(name: string, options: CallOptions = {}): Promise<void> {
    await deleteStream(this.context, name, options);
    if (name === this.context.stream) this.context.incarnation.forget();
  }

  /** The stream, as one of the nodes knows it. */
  async stream(options: CallOptions = {}): Promise<StreamInfo> {
    const { stream } = this.context;
    return streamInfoFrom(
      await askInTurn(this.context, STREAM, 'getStream', { stream }, { isRead: true, signal: signalOf(options) }),
    );
  }

  /**
   * Changes how much of the stream is kept, in force at once on a majority. What is absent stays as it is, `null` takes
   * a bound away. Resolves with the stream as its leader knows it then; rejects with OUTCOME_UNKNOWN where that can't
   * be said.
   */
  async setStream(changes: StreamChanges, options: CallOptions = {}): Promise<StreamInfo> {
    const request = { stream: this.context.stream, settings: streamChangesToProto(changes) };
    return streamInfoFrom(await askInTurn(this.context, STREAM, 'setStream', request, { signal: signalOf(options) }));
  }

  /**
   * Ends reads with CANCELLED, waits until what was produced has its answers (each within its time-out), and
   * disconnects.
   */
  async close(): Promise<void> {
    this.closing.abort();
    this.context.pool.close(clientClosed());
    await Promise.all([this.publisher, ...this.producers].map((each) => each.close()));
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
