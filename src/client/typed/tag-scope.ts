import { invalidArgument } from '../../base/index.js';
import { compileFilter, filterToProto, type proto } from '../../codecs/index.js';
import { compileQuery, matchesQuery, type NewEvent } from '../../event/index.js';
import type { IsSelected, Model, NewEventsCheck } from '../aggregates/model.js';
import { checkTexts } from '../options/arguments.js';
import { optionsCheck } from '../options/option-check.js';
import { isNearParameter } from '../options/option-names.js';
import { nameOf } from '../options/tag-terms.js';
import { warnOnce } from '../options/warnings.js';
import type { EventCatalog } from './event-catalog.js';
import { parameterOf, parameterValue } from './namespace-template.js';
import { checkedTagOf } from './tag-values.js';
import { globOf } from './template-globs.js';

/** Selects the events that have all of the named tags. */
export interface TagNames {
  readonly tags: readonly string[];
  /**
   * The template parameters that also identify the aggregate, such as `['tenant']`, or `[]` if the tags alone do.
   * If omitted, each parameter that a call passes narrows the aggregate, except for the last one of a template. That
   * implicit narrowing causes a warning.
   */
  readonly params?: readonly string[] | undefined;
}

const checkTagNames = optionsCheck<TagNames>({ tags: 'any', params: 'any' }, { refused: /./ });

/** Builds the queries of a kind of aggregate that is selected by tags, and checks that they cover its commands. */
export class TagScope implements NewEventsCheck {
  /** The values that every call must pass. */
  readonly keys: readonly string[];
  private readonly tags: readonly string[];
  private readonly params: readonly string[];
  /** The parameters that narrow the query if a call passes them. */
  private readonly optional: readonly string[];
  /** The parameters that could be meant to narrow it, or could just be properties of the caller's object. */
  private readonly ambiguous: readonly string[];
  private readonly handled: EventCatalog;
  private readonly selectsUnknown: boolean;
  private hasValidQuery = false;

  constructor(scope: TagNames, handled: EventCatalog, selectsUnknown: boolean) {
    checkTagNames(scope, 'scope');
    const { tags, params = [] } = scope;
    checkTexts(tags, 'scope.tags');
    checkTexts(params, 'scope.params');
    if (tags.length === 0) throw invalidArgument('scope.tags: at least one tag name is required');
    for (const { template, hasTags } of handled.kinds)
      if (!hasTags) throw invalidArgument(`evolve: the definition of ${template.text} derives no tags`);
    for (const name of params)
      if (!handled.parameters.has(name))
        throw invalidArgument(`scope.params: no template in evolve has the parameter {${name}}`);
    const others = scope.params === undefined ? [...handled.parameters].filter((name) => !tags.includes(name)) : [];
    const outer = handled.kinds.flatMap(({ template }) => template.parameters.slice(0, -1));
    this.keys = [...new Set([...tags, ...params])];
    this.tags = tags;
    this.params = params;
    this.optional = others.filter((name) => outer.includes(name));
    this.ambiguous = others.filter((name) => !outer.includes(name));
    this.handled = handled;
    this.selectsUnknown = selectsUnknown;
  }

  queryOf(given: unknown): Pick<Model<unknown, unknown>, 'of' | 'checkedFilter'> {
    const tags = this.tags.map((name) => checkedTagOf(name, parameterValue(given, name), `params.${name}`));
    const isGiven = (name: string): boolean => name in (given as object);
    const implicit = this.optional.filter(isGiven);
    if (implicit.length > 0) this.checkImplicit(implicit, given as object);
    for (const name of this.ambiguous.filter(isGiven))
      warnOnce(
        'FLOTILLA_IGNORED_PARAMS',
        `the aggregate of the tags ${this.tags.join(', ')} covers every {${name}}, although one was passed; ` +
          `to confirm that, add ${paramsText(implicit)} to its scope; ` +
          `if you also list '${name}', its rule holds only within one {${name}}`,
      );
    for (const name of this.optional) if (!isGiven(name)) this.warnOfNearMiss(name, given as object);
    const names = [...this.params, ...implicit];
    const globs = this.globsOf(Object.fromEntries(names.map((name) => [name, parameterValue(given, name)])));
    const checkedFilter = filterToProto({ anyOf: [{ globs, tags }] });
    // Without parameters, the queries of one definition differ only in their tags, which were checked above.
    if (!this.hasValidQuery || names.length > 0) compileFilter(checkedFilter);
    this.hasValidQuery = true;
    return { of: { anyOf: [{ glob: globs, tags }] }, checkedFilter };
  }

  check(events: readonly NewEvent[], filters: readonly proto.Filter[], isSelected: IsSelected): void {
    this.checkNames(events);
    const tagged = events.filter(
      ({ namespace, tags = [] }) =>
        this.tags.every((name) => tags.some((tag) => nameOf(tag) === name)) && this.handled.kindAt(namespace),
    );
    if (tagged.length > 0) this.checkValues(tagged, filters, isSelected);
  }

  /** A program may mean to narrow by these parameters, or pass them by accident. */
  private checkImplicit(names: readonly string[], given: object): void {
    const listed = names.map((name) => `{${name}}`).join(' and ');
    const advice =
      `add params: [] to its scope for a rule across every ${listed}, ` +
      `or ${paramsText(names)} for a rule within one`;
    const aggregate = `the aggregate of the tags ${this.tags.join(', ')}`;
    // Ignoring a missing tenant would decide a command on the events of all tenants.
    const missing = names.find((name) => Reflect.get(given, name) === undefined);
    if (missing !== undefined) throw invalidArgument(`params.${missing}: is undefined in ${aggregate}; ${advice}`);
    warnOnce(
      'FLOTILLA_IMPLICIT_PARAMS',
      `${aggregate} over ${this.handled.kinds[0]?.template.text} covers only the ${listed} that was passed; ` +
        `this implicit narrowing is deprecated: ${advice}`,
    );
  }

  /** Only a warning, because the key may be an unrelated property of the caller's object. */
  private warnOfNearMiss(name: string, given: object): void {
    for (const key of Object.keys(given))
      if (!this.keys.includes(key) && !this.handled.parameters.has(key) && isNearParameter(key, name))
        warnOnce(
          'FLOTILLA_IGNORED_PARAMS',
          `the aggregate of the tags ${this.tags.join(', ')} covers every {${name}}, because the key "${key}" is ` +
            `ignored; add params: [] to its scope to confirm that, or ${paramsText([name])} for a rule within one`,
        );
  }

  private globsOf(params: Readonly<Record<string, string>>): string[] {
    const templates = this.handled.kinds.map(({ template }) => template.text);
    const patterns = this.selectsUnknown ? [...rootsOf(templates, params), ...templates] : templates;
    return [...new Set(patterns.map((pattern) => globOf(this.handled, pattern, params)))];
  }

  /**
   * Rejects events that have a handler but that no aggregate of this kind can select, because the rule that it guards
   * would never see them. A tag may be absent on purpose: the definition then returns its name without a value, or
   * gives it to another event of the batch.
   */
  private checkNames(events: readonly NewEvent[]): void {
    for (const name of this.tags) {
      const hasTag = events.map(({ tags }) => tags?.some((tag) => nameOf(tag) === name) === true);
      if (!hasTag.includes(false)) continue;
      const kinds = events.map(({ namespace }) => this.handled.kindAt(namespace));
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

  /**
   * Detects a command that checks one value and stores another. That can be intended, so it is refused only if the two
   * are spellings of the same text. The messages leave out the values, which are often personal data.
   */
  private checkValues(events: readonly NewEvent[], filters: readonly proto.Filter[], isSelected: IsSelected): void {
    const queries = filters.map((filter) => compileQuery(filter));
    const unused = queries.filter((query) => !events.some((event) => matchesQuery(query, event)));
    if (unused.length === 0) return;
    const checked = new Set(filters.flatMap(({ anyOf }) => anyOf[0]?.tags ?? []));
    const spellings = new Set(unused.flatMap(({ items }) => items?.[0]?.tags.map(normalized) ?? []));
    for (const event of events) {
      const problem =
        `the aggregate of the tags ${this.tags.join(', ')} does not select the new ` +
        `${this.handled.kindAt(event.namespace)?.template.text} event, so its rule does not cover it`;
      if (event.tags?.some((tag) => !checked.has(tag) && spellings.has(normalized(tag))))
        throw invalidArgument(`${problem}; the values differ in case or spacing, so normalize both in the same way`);
      if (!isSelected(event))
        warnOnce('FLOTILLA_UNCOVERED_EVENT', `${problem}; pass the aggregate the values that the definition derives`);
    }
  }
}

/** The patterns in which another release can define events of the aggregate: below the given parameters, or all. */
function rootsOf(templates: readonly string[], params: object): string[] {
  const roots = templates.flatMap((template) => {
    const components = template.split('/');
    const last = components.findLastIndex((component) => Object.hasOwn(params, parameterOf(component) ?? ''));
    return last < 0 ? [] : [`${components.slice(0, last + 1).join('/')}/**`];
  });
  return roots.length > 0 ? roots : ['/**'];
}

function paramsText(names: readonly string[]): string {
  return `params: [${names.map((name) => `'${name}'`).join(', ')}]`;
}

function normalized(tag: string): string {
  return tag.normalize('NFKC').replace(/\s/g, '').toLowerCase();
}
