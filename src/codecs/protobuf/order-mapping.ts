import type { OrderRule } from '../../event/index.ts';
import type * as proto from './proto.ts';

export function orderRulesToProto(rules: readonly OrderRule[] = []): proto.OrderRule[] {
  return rules.map(({ namespace = '', tag = '' }) => ({ namespace, tag }));
}

export function orderRulesFromProto(rules: readonly proto.OrderRule[]): OrderRule[] {
  return rules.map(({ namespace, tag }) => ({ ...(namespace !== '' && { namespace }), ...(tag !== '' && { tag }) }));
}
