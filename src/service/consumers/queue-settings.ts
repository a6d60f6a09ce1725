/** Validates the `priorities` and `fairness` of a consumer group or webhook. */
import { checkedGroupRate, type GroupRateLimit, invalidArgument, LIMITS } from '../../base/index.js';
import type { FilterTerms } from '../../codecs/index.js';
import { checkedOrderRules, type OrderRule } from '../../event/index.js';
import type { Fairness, GroupSettings } from '../../state-machines/stream/index.js';
import { storedFilter } from '../auth/stored-filter.js';

type QueueSettings = Pick<GroupSettings, 'priorities' | 'fairness'>;

export interface NewFairness {
  readonly by: OrderRule;
  readonly maxInFlight?: number | undefined;
  readonly rateLimit?: GroupRateLimit | undefined;
}

/** Null removes a setting, and so does an empty list. */
export interface NewQueueSettings {
  readonly priorities?: readonly FilterTerms[] | null | undefined;
  readonly fairness?: NewFairness | null | undefined;
}

/** Returns the stored form. Throws INVALID_ARGUMENT. */
export function queueSettingsOf({ priorities, fairness }: NewQueueSettings, existing?: QueueSettings): QueueSettings {
  if (priorities && priorities.length > LIMITS.priorities)
    throw invalidArgument(`priorities: ${priorities.length} filters exceed the limit of ${LIMITS.priorities}`);
  return {
    ...(priorities?.length && {
      priorities: priorities.map((each, at) => storedFilter(each, existing?.priorities?.[at])),
    }),
    ...(fairness && { fairness: storedFairness(fairness) }),
  };
}

function storedFairness({ by, maxInFlight, rateLimit }: NewFairness): Fairness {
  const [rule = by] = checkedOrderRules([by], 'fairness.by');
  return {
    by: rule,
    ...(maxInFlight && { maxInFlight }),
    ...(rateLimit && { rateLimit: checkedGroupRate(rateLimit) }),
  };
}
