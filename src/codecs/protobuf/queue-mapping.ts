/** The `priorities` and `fairness` of consumer groups and webhooks. In the protocol, an empty message removes one. */
import type { GroupRateLimit } from '../../base/index.ts';
import type { OrderRule } from '../../event/index.ts';
import type { FilterTerms } from '../filter/filter.ts';
import { filterToProto } from './filter-mapping.ts';
import { orderRulesFromProto, orderRulesToProto } from './order-mapping.ts';
import type * as proto from './proto.ts';

export interface FairnessTerms {
  readonly by: OrderRule;
  readonly maxInFlight?: number | undefined;
  readonly rateLimit?: GroupRateLimit | null | undefined;
}

/** Null removes a setting, and so does an empty list. */
export interface QueueTerms {
  readonly priorities?: readonly FilterTerms[] | null | undefined;
  readonly fairness?: FairnessTerms | null | undefined;
}

type QueueMessages = Pick<proto.GroupSettings, 'priorities' | 'fairness'>;

export function queuesToProto({ priorities, fairness }: QueueTerms): QueueMessages {
  const { by, maxInFlight = 0, rateLimit } = fairness ?? {};
  const limits = { maxInFlight, rateLimit: rateLimit ?? undefined };
  return {
    priorities: priorities === undefined ? undefined : { filters: priorities?.map(filterToProto) ?? [] },
    fairness: fairness === undefined ? undefined : { by: by && orderRulesToProto([by])[0], ...limits },
  };
}

export function queuesFromProto({ priorities, fairness }: QueueMessages): QueueTerms {
  return {
    ...(priorities && { priorities: priorities.filters }),
    ...(fairness && { fairness: fairnessFromProto(fairness) }),
  };
}

function fairnessFromProto({ by, maxInFlight, rateLimit }: proto.GroupFairness): FairnessTerms | null {
  if (by === undefined && maxInFlight === 0 && rateLimit === undefined) return null;
  const { max = 0, perMs = 0 } = rateLimit ?? {};
  return {
    by: orderRulesFromProto(by ? [by] : [])[0] ?? {},
    ...(maxInFlight !== 0 && { maxInFlight }),
    ...((max !== 0 || perMs !== 0) && { rateLimit: { max, perMs } }),
  };
}
