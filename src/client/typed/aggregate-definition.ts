import { invalidArgument } from '../../base/index.js';
import type { NewEvent } from '../../event/index.js';
import { compileFilter, filterToProto } from '../../wire/index.js';
import { AGGREGATE_KINDS, type AggregateOptions, type Model } from '../aggregates/model.js';
import { checkTexts } from '../arguments.js';
import { optionsCheck } from '../option-check.js';
import { EventCatalog } from './event-catalog.js';
import type { EventKind } from './event-kind.js';
import type { EventSchemas, TemplateOf, TypedEvent } from './event-types.js';
import { NamespaceTemplate, type ParameterNames, parameterValue } from './namespace-template.js';
import type { SchemaOutput } from './standard-schema.js';
import { checkedTagOf } from './tag-values.js';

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

/**
 * Resolves to the scope if it is valid, and otherwise to a type that makes the compiler name the mistake. If the first
 * condition were distributive, the compiler would widen the tag names to `string`.
 */
export type CheckedEntityScope<Schemas extends EventSchemas, Scope extends EntityScope, TagName> = [Scope] extends [
  string,
]
  ? [TemplatesIn<Schemas, Scope>] extends [never]
    ? `no defined template starts with ${Scope}`
    : Scope
  : string extends KeyNames<Scope>
    ? Scope
    : [KeyNames<Scope>] extends [TagName]
      ? Scope
      : { readonly tags: readonly TagName[] };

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
  /** A definition that is a bare schema rejects values that need escaping, so its rule applies to all. */
  private readonly strictest: EventKind | undefined;
  private hasValidQuery = false;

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
    this.strictest = kinds.find(({ isBare }) => isBare) ?? kinds[0];
  }

  /** @internal */
  modelOf(given: unknown): Model<State, TypedEvent> {
    const { initial, evolve: handlers, history, snapshot, unknownEvents } = this.rules;
    const { template } = this;
    const { of, checkedFilter } =
      template === undefined
        ? this.queryOf(given)
        : { of: template.fill((name) => this.strictest?.componentOf(given, name) ?? ''), checkedFilter: undefined };
    return {
      of,
      checkedFilter,
      form: this.form,
      initial: initial(),
      evolve: (state, event) => handlers[event.template]?.(state, event) as State,
      options: { history, snapshot, unknownEvents, clone: () => initial() },
      checkNewEvents: this.template === undefined ? (events) => this.checkTagged(events) : undefined,
    };
  }

  /**
   * Rejects events that have a handler but that no aggregate of this kind can select, because the rule that it guards
   * would never see them. A tag may be absent on purpose: the definition then returns its name without a value, or
   * gives it to another event of the batch.
   */
  private checkTagged(events: readonly NewEvent[]): void {
    for (const name of this.keys) {
      const hasTag = events.map(({ tags }) => tags?.some((tag) => tag.startsWith(`${name}:`)) === true);
      if (!hasTag.includes(false)) continue;
      const kinds = events.map(({ namespace }) => this.form.kindAt(namespace));
      const tagged = new Set(kinds.filter((_, at) => hasTag[at]));
      for (const [at, event] of events.entries()) {
        const kind = kinds[at];
        if (kind === undefined || tagged.has(kind)) continue;
        const names = kind.tagNamesOf(event);
        if (names === undefined || names.includes(name)) continue;
        throw invalidArgument(
          `events[${at}]: the aggregate selects the tag "${name}", but ${kind.template.text} derives ` +
            `${names.join(', ') || 'none'}; correct the name, or derive { ${name}: undefined } if the tag is optional`,
        );
      }
    }
  }

  private queryOf(params: unknown): Pick<Model<State, TypedEvent>, 'of' | 'checkedFilter'> {
    const tags = this.keys.map((name) => checkedTagOf(name, parameterValue(params, name), `params.${name}`));
    const globs = this.form.kinds.map(({ template }) => template.glob);
    const checkedFilter = filterToProto({ anyOf: [{ globs, tags }] });
    // The queries of one definition differ only in their tags, which were checked above.
    if (!this.hasValidQuery) compileFilter(checkedFilter);
    this.hasValidQuery = true;
    return { of: { anyOf: [{ glob: globs, tags }] }, checkedFilter };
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
