import { invalidArgument } from '../../base/index.js';
import { AGGREGATE_KINDS, type AggregateOptions, type Model } from '../aggregates/model.js';
import type { AggregateScope } from '../aggregates/scope.js';
import { checkTexts } from '../arguments.js';
import { optionsCheck } from '../option-check.js';
import { EventCatalog } from './event-catalog.js';
import type { EventKind } from './event-kind.js';
import type { EventSchemas, TemplateOf, TypedEvent } from './event-types.js';
import { NamespaceTemplate, type ParameterNames, parameterValue } from './namespace-template.js';
import type { SchemaOutput } from './standard-schema.js';
import { tagOf } from './tag-values.js';

/** The events of an entity: a namespace template and everything below it, or those that have all of the named tags. */
export type EntityScope = string | { readonly tags: readonly string[] };

/** The names of the values that identify one entity. */
export type KeyNames<Scope extends EntityScope> = Scope extends string
  ? ParameterNames<Scope>
  : Scope extends { readonly tags: readonly (infer Name extends string)[] }
    ? Name
    : never;

type TemplatesIn<Schemas extends EventSchemas, Scope extends string> = Extract<
  TemplateOf<Schemas>,
  Scope | `${Scope}/${string}`
>;

/** Resolves to the scope if it is valid, and otherwise to an error message that the compiler shows. */
export type CheckedEntityScope<Schemas extends EventSchemas, Scope extends EntityScope> = Scope extends string
  ? [TemplatesIn<Schemas, Scope>] extends [never]
    ? `no defined template starts with ${Scope}`
    : Scope
  : Scope;

type HandlersOf<Schemas extends EventSchemas, Templates extends TemplateOf<Schemas>, State> = {
  readonly [Template in Templates]: (
    state: State,
    event: TypedEvent<Template, SchemaOutput<Schemas[Template]>>,
  ) => State;
};

/** Describes how the events of an entity become its state. */
export interface AggregateRules<Schemas extends EventSchemas, Scope extends EntityScope, State>
  extends Omit<AggregateOptions<NoInfer<State>>, 'clone'> {
  /** Creates the state before the first event. It must return a new value each time. */
  readonly initial: () => State;
  /**
   * One handler per template, which returns the next state. A namespace scope needs a handler for each event defined in
   * it. A tag scope selects only the events that have a handler.
   */
  readonly evolve: Scope extends string
    ? HandlersOf<Schemas, TemplatesIn<Schemas, Scope>, NoInfer<State>>
    : Partial<HandlersOf<Schemas, TemplateOf<Schemas>, NoInfer<State>>>;
}

interface Rules<State> extends Omit<AggregateOptions<State>, 'clone'> {
  readonly initial: () => State;
  readonly evolve: Readonly<Record<string, (state: State, event: TypedEvent) => State>>;
}

const { clone: _, ...OPTION_KINDS } = AGGREGATE_KINDS;
const checkRules = optionsCheck<Rules<unknown>>({ initial: 'any', evolve: 'any', ...OPTION_KINDS });
const checkTagScope = optionsCheck<Exclude<EntityScope, string>>({ tags: 'any' }, { refused: /./ });

/** A kind of aggregate, created by {@link EventDefinitions.aggregate} for {@link TypedClient.aggregate}. */
export class AggregateDefinition<Key extends string, State> {
  /** The parameters or tags that identify one aggregate. */
  readonly keys: readonly Key[];
  /** Returns the state before the first event. */
  readonly initial: () => State;
  private readonly rules: Rules<State>;
  /** Undefined if the aggregate is selected by tags. */
  private readonly template: NamespaceTemplate | undefined;
  /** The kinds of event that have a handler. */
  private readonly form: EventCatalog;

  /** @internal */
  constructor(events: EventCatalog, scope: EntityScope, given: unknown) {
    checkRules(given, 'rules');
    const rules = given as Rules<State>;
    if (typeof rules.initial !== 'function')
      throw invalidArgument('initial: must be a function that returns the state');
    const kinds = handledKinds(events, rules.evolve);
    if (typeof scope === 'string') {
      this.template = new NamespaceTemplate(scope);
      checkNamespaceScope(this.template, kinds, events);
    } else checkTags(scope, kinds);
    this.keys = (typeof scope === 'string' ? this.template?.parameters : scope.tags) as readonly Key[];
    this.initial = rules.initial;
    this.rules = rules;
    this.form = new EventCatalog(kinds, events.isStrict);
  }

  /** @internal */
  modelOf(given: unknown): Model<State, TypedEvent> {
    const { initial, evolve: handlers, history, snapshot, unknownEvents } = this.rules;
    const params = Object.fromEntries(this.keys.map((key) => [key, parameterValue(given, key)]));
    return {
      of: this.scopeOf(params),
      form: this.form,
      initial: initial(),
      evolve: (state, event) => handlers[event.template]?.(state, event) as State,
      options: { history, snapshot, unknownEvents, clone: () => initial() },
    };
  }

  private scopeOf(params: Readonly<Record<string, string>>): AggregateScope {
    const { kinds } = this.form;
    // A definition that is a bare schema rejects values that need escaping, so if there is one, its rule applies to
    // all.
    const strictest = kinds.find(({ isBare }) => isBare) ?? kinds[0];
    if (this.template !== undefined) return this.template.fill((name) => strictest?.componentOf(params, name) ?? '');
    const tags = Object.entries(params).map(([name, value]) => tagOf(name, value));
    return { anyOf: [{ glob: kinds.map(({ template }) => template.glob), tags }] };
  }
}

function handledKinds(events: EventCatalog, evolve: unknown): EventKind[] {
  const handlers = typeof evolve === 'object' && evolve !== null ? Object.entries(evolve) : [];
  if (handlers.length === 0) throw invalidArgument('evolve: must be an object with one handler per template');
  return handlers.map(([template, handler]) => {
    if (typeof handler !== 'function') throw invalidArgument(`evolve: the handler of ${template} must be a function`);
    return events.kindOf(template, 'evolve');
  });
}

function checkNamespaceScope(scope: NamespaceTemplate, handled: readonly EventKind[], events: EventCatalog): void {
  const isIn = (name: string, root: string): boolean => name === root || name.startsWith(`${root}/`);
  for (const kind of events.kinds) {
    const { text, glob } = kind.template;
    const isInScope = isIn(text, scope.text);
    if (!isInScope && isIn(glob, scope.glob))
      throw invalidArgument(`${text}: must name its parameters like the aggregate ${scope.text}`);
    if (isInScope !== handled.includes(kind))
      throw invalidArgument(`evolve: ${text} ${isInScope ? 'has no handler' : `is not below ${scope.text}`}`);
  }
}

function checkTags(scope: Exclude<EntityScope, string>, handled: readonly EventKind[]): void {
  checkTagScope(scope, 'scope');
  checkTexts(scope.tags, 'scope.tags');
  if (scope.tags.length === 0) throw invalidArgument('scope.tags: at least one tag name is required');
  for (const { template, hasTags } of handled)
    if (!hasTags) throw invalidArgument(`evolve: the definition of ${template.text} derives no tags`);
}
