/** Validates the `priorities` and `fairness` of a consumer group or webhook. */
import { isDeepStrictEqual } from 'node:util';
import { checkedGroupRate, invalidArgument, LIMITS, withinField } from '../../base/index.ts';
import type { FairnessTerms, FilterTerms, QueueTerms } from '../../codecs/index.ts';
import {
  areSameRules,
  checkedOrderRules,
  checkPatterns,
  compileQuery,
  isEmptyItem,
  literalRuleProblemOf,
} from '../../event/index.ts';
import type { Fairness, GroupSettings, StoredFilter } from '../../state-machines/stream/index.ts';
import { isSameFilter, storedFilter } from '../auth/stored-filter.ts';
import { type QueueSurvey, type SplitKey, surveyQueues } from './queue-survey.ts';

type QueueSettings = Pick<GroupSettings, 'priorities' | 'fairness'>;

/** Returns the stored form, which is that of `existing` if it is equivalent. Throws INVALID_ARGUMENT. */
export function queueSettingsOf({ priorities, fairness }: QueueTerms, existing?: QueueSettings): QueueSettings {
  if (priorities && priorities.length > LIMITS.priorities)
    throw invalidArgument(`priorities: ${priorities.length} filters exceed the limit of ${LIMITS.priorities}`);
  const filters = priorities?.map((terms, at) =>
    storedPriority(terms, `priorities[${at}]`, existing?.priorities?.[at]),
  );
  return {
    ...(filters?.length && { priorities: filters }),
    ...(fairness && { fairness: storedFairness(fairness, existing?.fairness) }),
  };
}

function storedPriority(terms: FilterTerms, field: string, existing: StoredFilter | undefined): StoredFilter {
  if (terms === existing) return existing;
  if (terms.skipDotted)
    throw invalidArgument(`${field}.skipDotted: the wildcards of a priority also match leading dots; omit it`);
  if (isEmptyItem(terms) && ![terms.exclude, terms.where, terms.anyOf].some((list) => list?.length))
    throw invalidArgument(`${field}: is empty; give it a glob, types or tags. Jobs that match no filter come last`);
  const filter = withinField(field, () => {
    checkPatterns(terms);
    return storedFilter(terms);
  });
  return existing !== undefined && isSameFilter(filter, existing) ? existing : filter;
}

function storedFairness({ by, maxInFlight, rateLimit }: FairnessTerms, existing: Fairness | undefined): Fairness {
  const [rule = by] = checkedOrderRules([by], 'fairness.by');
  const problem = literalRuleProblemOf(rule);
  if (problem !== undefined) throw invalidArgument(`fairness.by: ${problem}`);
  if (rule.tag === undefined && !rule.namespace?.includes('{'))
    throw invalidArgument(
      `fairness.by: ${JSON.stringify(rule.namespace)} has no parameter for the tenant; use a template such as ` +
        "'/exports/{tenant}', or a tag prefix, as in { tag: 'tenant:' }",
    );
  const max = LIMITS.groupEvents;
  if (maxInFlight !== undefined && !(Number.isInteger(maxInFlight) && maxInFlight >= 1 && maxInFlight <= max))
    throw invalidArgument(`fairness.maxInFlight: ${maxInFlight} is not a whole number from 1 to ${max}`);
  return {
    by: existing !== undefined && areSameRules([rule], [existing.by]) ? existing.by : rule,
    ...(maxInFlight && { maxInFlight }),
    ...(rateLimit && { rateLimit: withinField('fairness', () => checkedGroupRate(rateLimit)) }),
  };
}

/**
 * Refuses settings under which the events of an ordering key could be in different queues. A priority or a rule for
 * tenants that can never apply is refused only if it is new, so that the filter can still be narrowed.
 */
export function checkQueues(settings: GroupSettings, stored?: GroupSettings): void {
  const { order, orderBy, priorities, fairness } = settings;
  const inputsOf = (each?: GroupSettings): unknown[] => [each?.filter, each?.order, each?.orderBy, each?.fairness?.by];
  const hasNewPriorities = !isDeepStrictEqual(priorities, stored?.priorities);
  if (!(priorities ?? fairness) || (!hasNewPriorities && isDeepStrictEqual(inputsOf(settings), inputsOf(stored))))
    return;
  const field = priorities ? 'priorities' : 'fairness';
  if (order === 'all')
    throw invalidArgument(
      `${field}: would break the order "all", under which no job may overtake another; ` +
        `use the order "namespace" or "none", or remove ${field}`,
    );
  const survey = surveyQueues(settings);
  const split = survey.split ?? (survey.isComplete || order === 'none' ? undefined : splitByContent(settings));
  if (split !== undefined) throw invalidArgument(splitMessage(split, settings));
  if (!survey.isComplete && orderBy !== undefined)
    throw invalidArgument(
      `${field}: there are too many patterns to prove that the events of each ordering key share a queue; ` +
        'use fewer globs with partial wildcards, or the order "namespace" or "none"',
    );
  if (hasNewPriorities) checkReachable(settings, survey);
  if (fairness && survey.isComplete && !survey.hasTenants && !isDeepStrictEqual(fairness.by, stored?.fairness?.by))
    throw invalidArgument(
      `fairness.by: ${JSON.stringify(fairness.by.namespace)} matches no namespace of the filter; write the template ` +
        "from the start of the namespace, as in '/exports/{tenant}'",
    );
}

/** Decides without a survey. Under the order of namespaces, only other terms than namespaces can split a key. */
function splitByContent({ priorities = [], fairness, orderBy }: GroupSettings): SplitKey | undefined {
  if (orderBy !== undefined) return undefined;
  const readsContent = (filter: StoredFilter): boolean =>
    filter.where.length > 0 || Boolean(compileQuery(filter).items);
  if (priorities.some(readsContent)) return { setting: 'priorities', rule: undefined, examples: [] };
  return fairness?.by.tag === undefined ? undefined : { setting: 'fairness', rule: undefined, examples: [] };
}

function splitMessage({ setting, rule, examples }: SplitKey, { fairness, derivedOrder }: GroupSettings): string {
  const what = setting === 'priorities' ? 'priorities' : 'tenants';
  if (rule === undefined) {
    const remedy =
      setting === 'priorities'
        ? 'select the priorities by glob or subtree'
        : `name the tenant with a template, or set orderBy to { tag: '${fairness?.by.tag}' }`;
    return (
      `${setting}: would break the order of a namespace, because its events can have different ${what}; ` +
      `${remedy}, or use the order "none"`
    );
  }
  const key = rule.tag === undefined ? `'${rule.namespace}'` : `{ tag: '${rule.tag}' }`;
  const reorder = derivedOrder ? 'give the event definitions a longer orderBy' : 'change orderBy';
  return (
    `${setting}: would break the order of the key ${key}, because its events in ${examples.join(' and ')} can have ` +
    `different ${what}; make the key decide the ${setting === 'priorities' ? 'priority' : 'tenant'}, ${reorder}, ` +
    'or use the order "namespace" or "none"'
  );
}

function checkReachable({ priorities = [], filter }: GroupSettings, survey: QueueSurvey): void {
  const typesOf = (each: StoredFilter): (readonly string[])[] =>
    compileQuery(each).items?.map(({ types }) => types) ?? [[]];
  const overlap = (one: readonly string[], other: readonly string[]): boolean =>
    one.length === 0 || other.length === 0 || one.some((type) => other.includes(type));
  const selected = typesOf(filter);
  for (const [at, priority] of priorities.entries()) {
    const hasType = typesOf(priority).some((types) => selected.some((others) => overlap(types, others)));
    const isRepeated = priorities.slice(0, at).some((earlier) => isSameFilter(earlier, priority));
    if (hasType && !isRepeated && (!survey.isComplete || survey.priorities.has(at))) continue;
    const earlier = at === 0 ? '' : ', or only events that an earlier priority takes';
    throw invalidArgument(
      `priorities[${at}]: matches no event of the filter${earlier}; a glob must cover the whole namespace, as in ` +
        "'/exports/*/urgent/**', and the first match counts",
    );
  }
}
