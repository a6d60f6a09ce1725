import { FlotillaError, invalidArgument } from '../../base/index.ts';
import { Access } from '../admin/access.ts';
import { Channel } from '../admin/channel.ts';
import { type EraseOptions, type Erasure, type ErasureSelector, erase } from '../admin/erasure.ts';
import { RecurringSchedule } from '../admin/recurring.ts';
import type { ScheduledOptions } from '../admin/schedule.ts';
import { StreamCalls } from '../admin/stream-calls.ts';
import { Webhook } from '../admin/webhook.ts';
import { Aggregate } from '../aggregates/aggregate.ts';
import type { CommandOptions, CommandTarget, Decide } from '../aggregates/command.ts';
import { type Aggregates, changeJointly, type JointReceipt, type StatesOf } from '../aggregates/joint-change.ts';
import type { AggregateOptions, Evolve, Model } from '../aggregates/model.ts';
import type { ClientContext } from '../connection/client-context.ts';
import type { CallOptions } from '../connection/signals.ts';
import { ConsumerGroup } from '../consumers/consumer-group.ts';
import { checkGroupOptions, type GroupOptions } from '../consumers/group-options.ts';
import type { ImportOptions, ImportReport, ImportSource, ImportVerification } from '../imports/import-types.ts';
import { runImport } from '../imports/run-import.ts';
import { verifyImport } from '../imports/verify-import.ts';
import { checkOptions, checkText } from '../options/arguments.ts';
import type { OptionsCheck } from '../options/option-check.ts';
import type { StandardSchema } from '../options/standard-schema.ts';
import type { TagNameOf } from '../options/tag-types.ts';
import type { DefaultMetadata } from '../produce/default-metadata.ts';
import type { EventForm, FormAppend } from '../produce/event-form.ts';
import type { Receipt } from '../produce/receipt.ts';
import type { TypedAppendOptions, TypedQuery } from '../produce/typed-query.ts';
import { Projection } from '../projections/projection.ts';
import { checkProjectionOptions, type ProjectionOptions } from '../projections/projection-options.ts';
import { countOf } from '../read/bounds.ts';
import type { FilterOptions } from '../read/filter-options.ts';
import type { NamespaceSummary, NamespacesOptions } from '../read/namespaces.ts';
import { checkReadOptions, type ReadOptions } from '../read/read-options.ts';
import { TAG_CHECK } from '../read/tag-check.ts';
import type { SignalSchemas, TaskDefinition, TaskDraft } from '../tasks/definition.ts';
import { Task } from '../tasks/task.ts';
import type { AggregateDefinition } from './aggregate-definition.ts';
import type { EventCatalog } from './event-catalog.ts';
import type { EventDefinitions } from './event-definitions.ts';
import type { CheckedGlob, EventAt, EventSchemas, InputAt, JobAt, TemplateOf, TypedEvent } from './event-types.ts';
import { FollowedKinds } from './followed-kinds.ts';
import { requireErasable } from './migration/erasure-check.ts';
import { Migration } from './migration/migrate.ts';
import type { MigrateOptions, MigrationReport } from './migration/migration-report.ts';
import { prepareIfNew } from './migration/new-consumers.ts';
import type { TagCoverage } from './migration/tag-coverage.ts';
import { namespaceTermsOf } from './migration/tag-selection.ts';
import type { ParameterNames, Values } from './namespace-template.ts';
import { globOf } from './template-globs.ts';
import { appendTyped } from './typed-append.ts';
import { TypedEvents } from './typed-events.ts';
import { knowledgeOf, type Selection, selectionOf, type TypedFilter } from './typed-filter.ts';
import { TypedProducer } from './typed-producer.ts';
import type { UntypedClient } from './untyped-client.ts';

type GlobOf<Scope> = Scope extends string
  ? Scope | `${Scope}/**`
  : Scope extends { readonly glob: infer Glob extends string | readonly string[] }
    ? Glob extends readonly string[]
      ? Glob[number]
      : Glob
    : string;

/**
 * Resolves to the scope if it is valid, and otherwise to a type that makes the compiler name the part that matches no
 * defined event.
 */
type CheckedScope<Schemas extends EventSchemas, IsStrict extends boolean, Scope> = [IsStrict] extends [true]
  ? [Scope] extends [string]
    ? CheckedGlob<Schemas, true, Scope & string, '/**'>
    : Scope & Mismatch<Exclude<CheckedGlob<Schemas, true, GlobOf<Scope>>, GlobOf<Scope>>>
  : Scope;

type Mismatch<Message> = [Message] extends [never] ? unknown : Message;

/** A defined event, or a start or signal of a task's run. For `[…][0]`, see {@link TemplateOf}. */
type Appendable<Schemas extends EventSchemas> = [InputAt<Schemas> | TaskDraft][0];

/** The typed client for some definitions: `function checkOut(shop: ClientOf<typeof events>)`. */
export type ClientOf<Definitions> =
  Definitions extends EventDefinitions<infer Schemas, infer IsStrict> ? TypedClient<Schemas, IsStrict> : never;

/**
 * A typed view of a {@link FlotillaClient} that shares its connections and has all of its calls. Events that match no
 * definition fail to compile and are rejected before they are sent. Filters accept templates as globs.
 */
export class TypedClient<Schemas extends EventSchemas, IsStrict extends boolean = boolean>
  extends StreamCalls
  implements AsyncDisposable
{
  /** See {@link EventDefinitions.event}. */
  readonly event: EventDefinitions<Schemas>['event'];
  /** @internal */
  protected readonly context: ClientContext;
  private readonly client: UntypedClient;
  private readonly events: EventDefinitions<Schemas, IsStrict>;
  private readonly catalog: EventCatalog;
  private readonly coverage: TagCoverage;
  private readonly target: CommandTarget<Appendable<Schemas>>;

  /** @internal Created by FlotillaClient. */
  constructor(
    client: UntypedClient,
    { producer, context, defaults }: CommandTarget<never>,
    coverage: TagCoverage,
    events: EventDefinitions<Schemas, IsStrict>,
  ) {
    super();
    if (events?.catalog === undefined) throw invalidArgument('events: must be a result of defineEvents');
    this.client = client;
    this.context = context;
    this.event = events.event;
    this.events = events;
    this.catalog = events.catalog;
    this.coverage = coverage;
    const form = events.catalog as CommandTarget<Appendable<Schemas>>['form'];
    this.target = {
      producer,
      context,
      form,
      defaults,
      onUncheckedAppend: () => coverage.sweeps.appended(events.catalog),
    };
  }

  /** See {@link FlotillaClient.access}. A permission refuses a template, which would grant every value. */
  get access(): Access {
    return new Access(this.context);
  }

  /** Returns a typed client for another stream. Close it separately. See {@link FlotillaClient.forStream}. */
  forStream(stream: string): TypedClient<Schemas, IsStrict> {
    return this.client.forStream(stream).typed(this.events as never) as this;
  }

  /**
   * Returns a view that adds metadata to every event that it appends. See {@link FlotillaClient.withMetadata}.
   * @example
   * await shop.withMetadata({ user: 'u7' }).aggregate(Order, { id }).change(cancel);
   */
  withMetadata(metadata: DefaultMetadata): TypedClient<Schemas, IsStrict> {
    return this.client.withMetadata(metadata).typed(this.events as never) as this;
  }

  /**
   * Compares the definitions with those that the stream has recorded, records them, and adds derived tags to the stored
   * events that lack them. It is safe to repeat, and to run in several instances at once. If there is a problem that
   * was not accepted, it changes nothing and rejects with MIGRATION_REFUSED. Requires `read` and `manage`.
   *
   * Call it as a step of a deployment. If you call it at startup, one invalid event can prevent every restart. An old
   * release undoes nothing, and absent definitions stay recorded, so services can share a stream. Creating a consumer
   * group that selects by a derived tag also migrates unrecorded kinds, if the caller has the permissions.
   *
   * @example
   * const { changes, problems } = await shop.migrate({ dryRun: true });
   */
  async migrate(options: MigrateOptions = {}): Promise<MigrationReport> {
    return await new Migration(this.client, this.context, this.catalog, options).run();
  }

  /** Appends one event. See {@link FlotillaClient.produce}. */
  produce(event: Appendable<Schemas>, options?: TypedAppendOptions<TagNameOf<Schemas, IsStrict>>): Promise<Receipt> {
    return this.append([event], options);
  }

  /** Appends events as one atomic batch, optionally with conditions. See {@link FlotillaClient.append}. */
  async append(
    events: readonly Appendable<Schemas>[],
    options?: TypedAppendOptions<TagNameOf<Schemas, IsStrict>>,
  ): Promise<Receipt> {
    return await this.appendWith({ events, options, send: (...plain) => this.client.append(...plain) });
  }

  /** Appends events with `event` as their parent. See {@link FlotillaClient.respond}. */
  async respond(
    event: { readonly id: string },
    events: readonly Appendable<Schemas>[],
    options?: TypedAppendOptions<TagNameOf<Schemas, IsStrict>>,
  ): Promise<Receipt> {
    return await this.appendWith({
      events,
      options,
      parent: event,
      send: (...plain) => this.client.respond(event, ...plain),
    });
  }

  /** Sends non-durable events. See {@link FlotillaClient.publish}. */
  async publish(events: readonly InputAt<Schemas>[], options?: CallOptions): Promise<number> {
    return await this.client.publish(this.target.form.encode(events, this.target.defaults), options);
  }

  /** Opens a named producer. See {@link FlotillaClient.openProducer}. */
  async openProducer(name: string, options?: CallOptions): Promise<TypedProducer<Appendable<Schemas>>> {
    const producer = await this.client.openProducer(name, options);
    return new TypedProducer(producer, (call) => this.appendWith(call));
  }

  /**
   * Like {@link FlotillaClient.import}, and also validates each event and derives its tags.
   * @example
   * await shop.import('orders', async function* (cursor) {
   *   for await (const { id, data, at } of rowsAfter(cursor))
   *     yield { cursor: id, event: events.event('/orders/{id}/placed', { id }, data, { occurredAt: at }) };
   * });
   */
  import<Cursor = string>(
    name: string,
    source: ImportSource<Cursor, InputAt<Schemas>>,
    options: ImportOptions<Cursor> = {},
  ): Promise<ImportReport<Cursor>> {
    return runImport(this.target, name, source, options);
  }

  /** Compares an import with its source, including the derived tags. See {@link FlotillaClient.verifyImport}. */
  verifyImport<Cursor = string>(
    name: string,
    source: ImportSource<Cursor, InputAt<Schemas>>,
    options: CallOptions = {},
  ): Promise<ImportVerification<Cursor>> {
    return verifyImport(this.target, name, source, options);
  }

  /**
   * Reads the defined events, or those that match a glob. See {@link FlotillaClient.read}. An event that does not match
   * its definition ends the read with UNEXPECTED_EVENT.
   *
   * @example
   * for await (const { params, data } of shop.read({ glob: '/orders/{id}/placed' })) console.log(params.id, data);
   */
  read<const Glob extends string = string>(
    options?: TypedFilter<ReadOptions, Schemas, IsStrict, Glob>,
  ): TypedEvents<EventAt<Schemas, Glob>> {
    return this.eventsOf<Glob>(this.select(options, checkReadOptions).options);
  }

  /** Like {@link read}, but continues with new events as they are committed. */
  tail<const Glob extends string = string>(
    options?: TypedFilter<Omit<ReadOptions, 'tail'>, Schemas, IsStrict, Glob>,
  ): TypedEvents<EventAt<Schemas, Glob>> {
    const { options: filter } = this.select(options, checkReadOptions);
    return this.eventsOf<Glob>({ ...filter, tail: true });
  }

  /** Like {@link read}, but yields arrays of events. */
  async *readBatches<const Glob extends string = string>(
    options?: TypedFilter<ReadOptions, Schemas, IsStrict, Glob>,
  ): AsyncGenerator<EventAt<Schemas, Glob>[], void, undefined> {
    const form = this.formOf<Glob>();
    const { options: filter } = this.select(options, checkReadOptions);
    for await (const events of this.client.readBatches(this.plainRead(filter)))
      yield events.map((event) => form.decode(event));
  }

  /** Returns an event by id. See {@link FlotillaClient.get}. */
  async get(id: string, options?: CallOptions): Promise<EventAt<Schemas>> {
    return this.formOf().decode(await this.client.get(id, options));
  }

  /**
   * Lists the defined events that are not yet due, or those that match a glob. See {@link FlotillaClient.scheduled}.
   */
  async *scheduled<const Glob extends string = string>(
    options?: TypedFilter<ScheduledOptions, Schemas, IsStrict, Glob>,
  ): AsyncGenerator<EventAt<Schemas, Glob>, void, undefined> {
    const given = this.catalog.plainTerms((options ?? {}) as ScheduledOptions);
    checkOptions(given, {});
    const form = this.formOf<Glob>();
    // The listing accepts only a few globs, so events without a definition are skipped here and must not count towards
    // the limit.
    const selectsAll = given.glob === undefined;
    const maySkip = selectsAll || this.catalog.exclusionsOf(namespaceTermsOf(given)).length > 0;
    let left = (maySkip && countOf(given.limit, 'limit')) || Number.POSITIVE_INFINITY;
    for await (const event of this.client.scheduled(maySkip ? { ...given, limit: undefined } : given)) {
      if (selectsAll ? !this.catalog.defines(event) : this.catalog.skips(event)) continue;
      yield form.decode(event);
      if (--left === 0) return;
    }
  }

  /** The schedule's event keeps its version and derived tags. See {@link FlotillaClient.recurring}. */
  recurring(name: string): RecurringSchedule<Appendable<Schemas>> {
    return new RecurringSchedule(this.context, name, this.formOf());
  }

  /** The channel's filter may use templates. See {@link FlotillaClient.channel}. */
  channel(name: string): Channel {
    checkText(name, 'name');
    return new Channel(this.context, name, this.catalog);
  }

  /** The webhook's filter may use templates. It sends events as they are stored. See {@link FlotillaClient.webhook}. */
  webhook(name: string): Webhook {
    return new Webhook(this.context, name, this.catalog);
  }

  /** Lists the namespaces that match a glob or template. See {@link FlotillaClient.namespaces}. */
  namespaces(glob?: string, options?: NamespacesOptions): AsyncGenerator<NamespaceSummary, void, undefined> {
    return this.client.namespaces(typeof glob === 'string' ? globOf(this.catalog, glob) : glob, options);
  }

  /**
   * Returns a consumer group for the defined events, or those that match a glob. See {@link FlotillaClient.group}.
   *
   * A new group delivers the events of each entity in order. If `glob` is omitted or lists templates, the group's
   * filter grows with each deployment. If this program has no definition for an event, the event waits for a consumer
   * that has one. If an event has invalid data, the delivery's `event` throws UNEXPECTED_EVENT, so it is redelivered
   * and eventually parked.
   */
  group<const Glob extends string = string>(
    name: string,
    options?: TypedFilter<GroupOptions, Schemas, IsStrict, Glob>,
  ): ConsumerGroup<EventAt<Schemas, Glob>, Appendable<Schemas>, EventAt<Schemas>, JobAt<Schemas, Glob> | TaskDraft> {
    const { options: settings, kinds } = this.follow<GroupOptions>(options, checkGroupOptions);
    const followed = new FollowedKinds(this.catalog, kinds, settings);
    const form = this.formOf<Glob>(kinds);
    const group = new ConsumerGroup<
      EventAt<Schemas, Glob>,
      Appendable<Schemas>,
      EventAt<Schemas>,
      JobAt<Schemas, Glob> | TaskDraft
    >(this.target, name, settings, form, followed.orderKeys, followed);
    const { start } = settings;
    const check = this.coverage.checkOf(this.catalog, settings, typeof start === 'object' ? start : {});
    followed.sweep = () => this.coverage.sweeps.working(this.catalog);
    const { client, context, catalog } = this;
    if (check !== undefined)
      followed.checkNew = (signal) =>
        prepareIfNew({ client, context, catalog, group, check, startsAtEnd: start === 'end' }, signal);
    return group;
  }

  /**
   * Returns a handle to a task. See {@link FlotillaClient.task}. Typed appends and commands accept its drafts. Typed
   * reads, conditions, aggregates, consumer groups and projections skip the events of its runs, whatever their tags.
   * @example
   * await order.change(() => [placed, shop.task(fulfil).draft({ id }, { id })]);
   */
  task<Input extends StandardSchema, Output extends StandardSchema, Signals extends SignalSchemas>(
    definition: TaskDefinition<Input, Output, Signals>,
  ): Task<Input, Output, Signals> {
    return new Task(this.client, definition);
  }

  /**
   * Returns a projection of the defined events, or those that match a glob. See {@link FlotillaClient.projection}.
   *
   * If `glob` is omitted or lists templates, the projection's filter grows with each deployment. If an instance reaches
   * an event for which it has no definition, it releases its lease so that a newer instance can take over. Invalid data
   * ends the run with UNEXPECTED_EVENT, unless you pass `invalidEvents: 'retry'` to `run()`.
   */
  projection<const Glob extends string = string>(
    name: string,
    options?: TypedFilter<ProjectionOptions, Schemas, IsStrict, Glob>,
  ): Projection<EventAt<Schemas, Glob>> {
    const { options: filter, kinds } = this.follow<ProjectionOptions>(options, checkProjectionOptions);
    const followed = new FollowedKinds(this.catalog, kinds);
    followed.tagCheck = this.coverage.checkOf(this.catalog, filter);
    return new Projection(this.context, name, filter, this.formOf<Glob>(kinds), followed);
  }

  /**
   * Returns one aggregate of a kind that {@link EventDefinitions.aggregate} has defined.
   * @example
   * const order = await shop.aggregate(Order, { id }).read();
   */
  aggregate<Key extends string, State>(
    definition: AggregateDefinition<Key, State>,
    params: Values<NoInfer<Key>> | (Values<NoInfer<Key>> & Partial<Values<ParameterNames<TemplateOf<Schemas>>>>),
  ): Aggregate<State, TypedEvent, Appendable<Schemas>>;
  /** Returns an aggregate over typed events. See {@link FlotillaClient.aggregate}. */
  aggregate<const Scope extends string | TypedQuery<TagNameOf<Schemas, IsStrict>>, State>(
    of: CheckedScope<Schemas, IsStrict, Scope>,
    initial: State,
    evolve: Evolve<State, EventAt<Schemas, GlobOf<Scope>>>,
    options?: AggregateOptions<State>,
  ): Aggregate<State, EventAt<Schemas, GlobOf<Scope>>, Appendable<Schemas>>;
  aggregate(given: unknown, initial: unknown, evolve?: unknown, options?: unknown): unknown {
    if (typeof given === 'object' && given !== null && 'modelOf' in given)
      return new Aggregate(
        this.target,
        (given as AggregateDefinition<string, unknown>).modelOf(initial, this.catalog, this.coverage),
      );
    const of = this.catalog.plainTerms(given);
    const model = {
      of,
      form: this.catalog,
      tagCheck: this.coverage.checkOf(this.catalog, of),
      initial,
      evolve,
      options,
    };
    return new Aggregate(this.target, model as Model<unknown, unknown>);
  }

  /**
   * Runs one command on several aggregates. See {@link FlotillaClient.change}.
   * @example
   * await shop.change({ order, stock }, ({ order, stock }) => reserve(order, stock), { delivery });
   */
  change<const Given extends Aggregates>(
    aggregates: Given,
    decide: Decide<StatesOf<Given>, Appendable<Schemas>>,
    options: CommandOptions = {},
  ): Promise<JointReceipt<Given> | undefined> {
    return changeJointly(this.target, aggregates, decide, options);
  }

  /**
   * Erases the selected events, including undefined ones. See {@link FlotillaClient.erase}. Rejects with
   * MIGRATION_NEEDED if it would miss a stored event that lacks a derived tag, and the caller cannot add that.
   * @example
   * await shop.erase({ tags: { customer } }, { reason: 'request 481' });
   */
  async erase<const Glob extends string = string>(
    selector: TypedFilter<ErasureSelector, Schemas, IsStrict, Glob>,
    options: EraseOptions = {},
  ): Promise<Erasure> {
    const { context, catalog } = this;
    const terms = catalog.plainTerms(selector as ErasureSelector);
    return await erase(context, terms, options, async (signal) => {
      // The next step reports the events that remain untagged, or selects them by id.
      await this.coverage
        .checkOf(catalog, terms)
        ?.repair(signal)
        .catch((error: unknown) => {
          if (!(error instanceof FlotillaError) || error.code !== 'MIGRATION_NEEDED') throw error;
        });
      const accept = options.accept === true;
      return await requireErasable(context, catalog, terms, { accept, signal });
    });
  }

  get writable(): boolean {
    return this.client.writable;
  }

  drained(options?: CallOptions): Promise<void> | undefined {
    return this.client.drained(options);
  }

  /** Closes the underlying client, and with it all of its typed views. */
  close(): Promise<void> {
    return this.client.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** @internal */
  protected override schemaGlobOf(pattern: string): string {
    return globOf(this.catalog, pattern);
  }

  private eventsOf<Glob extends string>(options: ReadOptions): TypedEvents<EventAt<Schemas, Glob>> {
    return new TypedEvents(this.client.read(this.plainRead(options)), this.formOf<Glob>());
  }

  /** The node leaves out the events of tasks, so that they do not count towards a limit. */
  private plainRead(given: ReadOptions): ReadOptions {
    const exclude = this.catalog.exclusionsOf(namespaceTermsOf(given));
    const options = exclude.length === 0 ? given : { ...given, exclude: [given.exclude ?? [], exclude].flat() };
    const check = this.coverage.checkOf(this.catalog, options);
    return check === undefined ? options : Object.assign({ [TAG_CHECK]: check }, options);
  }

  private appendWith(call: FormAppend<unknown>): Promise<Receipt> {
    return appendTyped(this.context, this.catalog, this.coverage, call, this.target.defaults);
  }

  private select<Options extends FilterOptions = ReadOptions>(given: unknown, check: OptionsCheck): Selection<Options> {
    const options = given === undefined ? {} : given;
    // Check before adding the default glob, which would make a misspelled `glob` key look redundant.
    check(options, 'options', this.context.stream);
    return selectionOf(this.catalog, options as object);
  }

  /** Like {@link select}, for a filter that the stream stores. */
  private follow<Options extends FilterOptions>(given: unknown, check: OptionsCheck): Selection<Options> {
    const { options, kinds } = this.select<Options>(given, check);
    return { options: kinds === undefined ? options : { growFilter: true, ...options }, kinds };
  }

  /** The cast is safe because the glob filters out all other event types. */
  private formOf<Glob extends string>(
    kinds?: Selection<never>['kinds'],
  ): EventForm<EventAt<Schemas, Glob>, Appendable<Schemas>> {
    const { catalog, target } = this;
    return {
      decode: (event) => catalog.decode(event) as EventAt<Schemas, Glob>,
      encode: (inputs) => target.form.encode(inputs, target.defaults),
      defaults: target.defaults,
      append: (call) => this.appendWith(call),
      knows: knowledgeOf(catalog, kinds),
      skips: (event) => catalog.skips(event),
      plainTerms: (options) => catalog.plainTerms(options),
    };
  }
}
