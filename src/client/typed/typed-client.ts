import { Aggregate, type AggregateOptions, type Evolve } from '../aggregates/aggregate.js';
import type { AggregateScope } from '../aggregates/scope.js';
import { discardSnapshots } from '../aggregates/snapshots.js';
import type { ClientContext } from '../connection/retry-state.js';
import type { CallOptions } from '../connection/signals.js';
import { ConsumerGroup } from '../groups/consumer-group.js';
import { checkGroupOptions, type GroupOptions } from '../groups/group-options.js';
import type { OptionsCheck } from '../option-check.js';
import type { AppendOptions } from '../produce/append-options.js';
import type { EventInput } from '../produce/event-input.js';
import type { Receipt } from '../produce/receipt.js';
import { Projection } from '../projections/projection.js';
import { checkProjectionOptions, type ProjectionOptions } from '../projections/projection-options.js';
import type { Event, EventIterator } from '../read/event.js';
import { checkReadOptions, type ReadOptions } from '../read/read-options.js';
import type { EventDefinitions } from './event-definitions.js';
import type { EventForm } from './event-form.js';
import type { EventAt, EventSchemas, InputAt } from './event-types.js';
import { TypedEvents } from './typed-events.js';

/** Options whose glob narrows the event type. Without a glob, all defined events are selected. */
type WithGlob<Options, Glob extends string> = Omit<Options, 'glob'> & {
  readonly glob?: Glob | readonly Glob[] | undefined;
};

type GlobOf<Scope extends AggregateScope> = Scope extends string
  ? Scope | `${Scope}/**`
  : Scope extends { readonly glob: infer Glob extends string | readonly string[] }
    ? Glob extends readonly string[]
      ? Glob[number]
      : Glob
    : never;

/** The FlotillaClient methods that a typed client delegates to. */
interface UntypedClient {
  append(events: readonly EventInput[], options?: AppendOptions): Promise<Receipt>;
  publish(events: readonly EventInput[], options?: CallOptions): Promise<number>;
  read(options?: ReadOptions): EventIterator;
  get(id: string, options?: CallOptions): Promise<Event>;
}

/**
 * A typed view of a {@link FlotillaClient} that shares its connections. Events that match no definition fail to compile
 * and are rejected before they are sent.
 */
export class TypedClient<Schemas extends EventSchemas> {
  private readonly client: UntypedClient;
  private readonly context: ClientContext;
  private readonly events: EventDefinitions<Schemas>;

  /** @internal Created by FlotillaClient. */
  constructor(client: UntypedClient, context: ClientContext, events: EventDefinitions<Schemas>) {
    this.client = client;
    this.context = context;
    this.events = events;
  }

  /** Appends one event. See {@link FlotillaClient.produce}. */
  produce(event: InputAt<Schemas>, options?: CallOptions): Promise<Receipt> {
    return this.append([event], options);
  }

  /** Appends events as one atomic batch, optionally with conditions. See {@link FlotillaClient.append}. */
  async append(events: readonly InputAt<Schemas>[], options?: AppendOptions): Promise<Receipt> {
    return await this.client.append(this.events.encode(events), options);
  }

  /** Sends non-durable events. See {@link FlotillaClient.publish}. */
  async publish(events: readonly InputAt<Schemas>[], options?: CallOptions): Promise<number> {
    return await this.client.publish(this.events.encode(events), options);
  }

  /**
   * Reads the defined events, or those that match a glob. See {@link FlotillaClient.read}. An event that does not match
   * its definition ends the read with UNEXPECTED_EVENT.
   *
   * @example
   * for await (const event of client.typed(shop).read()) console.log(event.template, event.data);
   */
  read<const Glob extends string = string>(
    options: WithGlob<ReadOptions, Glob> = {},
  ): TypedEvents<EventAt<Schemas, Glob>> {
    return new TypedEvents(this.client.read(this.withDefaultGlob(options, checkReadOptions)), this.formOf<Glob>());
  }

  /** Returns an event by id. See {@link FlotillaClient.get}. */
  async get(id: string, options?: CallOptions): Promise<EventAt<Schemas>> {
    return this.events.decode(await this.client.get(id, options));
  }

  /**
   * Returns a consumer group for the defined events, or those that match a glob. See {@link FlotillaClient.group}. A
   * delivery's `event` throws UNEXPECTED_EVENT if it does not match its definition. As with any handler error, the
   * event is redelivered and eventually parked.
   */
  group<const Glob extends string = string>(
    name: string,
    options: WithGlob<GroupOptions, Glob> = {},
  ): ConsumerGroup<EventAt<Schemas, Glob>, InputAt<Schemas>> {
    return new ConsumerGroup(this.context, name, this.withDefaultGlob(options, checkGroupOptions), this.formOf<Glob>());
  }

  /**
   * Returns a projection of the defined events, or those that match a glob. See {@link FlotillaClient.projection}. An
   * event that does not match its definition ends the run with UNEXPECTED_EVENT.
   */
  projection<const Glob extends string = string>(
    name: string,
    options: WithGlob<ProjectionOptions, Glob> = {},
  ): Projection<EventAt<Schemas, Glob>> {
    return new Projection(
      this.context,
      name,
      this.withDefaultGlob(options, checkProjectionOptions),
      this.formOf<Glob>(),
    );
  }

  /** Returns an aggregate over typed events. See {@link FlotillaClient.aggregate}. */
  aggregate<const Scope extends AggregateScope, State>(
    of: Scope,
    initial: State,
    evolve: Evolve<State, EventAt<Schemas, GlobOf<Scope>>>,
    options?: AggregateOptions<State>,
  ): Aggregate<State, EventAt<Schemas, GlobOf<Scope>>, InputAt<Schemas>> {
    return new Aggregate(this.client, this.context, this.formOf<GlobOf<Scope>>(), { of, initial, evolve, options });
  }

  /** Invalidates all aggregate snapshots of the stream. See {@link FlotillaClient.discardSnapshots}. */
  discardSnapshots(options: CallOptions = {}): Promise<void> {
    return discardSnapshots(this.context, options);
  }

  private withDefaultGlob<Options extends object>(
    options: Options & { readonly glob?: unknown },
    check: OptionsCheck,
  ): Options {
    // Check before adding the default glob, which would make a misspelled `glob` key look redundant.
    check(options, 'options', this.context.stream);
    return { ...options, glob: options.glob ?? this.events.globs };
  }

  /** The cast is safe because the glob filters out all other event types. */
  private formOf<Glob extends string>(): EventForm<EventAt<Schemas, Glob>, InputAt<Schemas>> {
    return this.events as unknown as EventForm<EventAt<Schemas, Glob>, InputAt<Schemas>>;
  }
}
