/** The flags for ordering keys, which `flotilla group` and `flotilla webhook` share. */
import type { Command } from 'commander';
import type { GroupInfo, OrderKey } from '../../src/client/index.ts';
import { checkedOrderRules } from '../../src/event/index.ts';
import { collect } from '../command-word.ts';
import type { Settings } from '../io/options.ts';

export const ORDER_KEY_FLAGS = ['order-by', 'order-by-tag'] as const;

export function addOrderKeyFlags(command: Command): Command {
  return command
    .option('--order-by <template>', "keep order per match of a template, such as '/orders/{id}'; repeatable", collect)
    .option('--order-by-tag <prefix>', 'keep order per tag with this prefix; repeatable', collect);
}

export function readOrderKeyFlags(settings: Settings): OrderKey[] | undefined {
  const templates = (settings.list('order-by') ?? []).map((namespace) => ({ namespace }));
  const tags = (settings.list('order-by-tag') ?? []).map((tag) => ({ tag }));
  settings.checked('order-by', () => checkedOrderRules(templates));
  settings.checked('order-by-tag', () => checkedOrderRules(tags));
  return templates.length + tags.length === 0 ? undefined : [...templates, ...tags];
}

export function orderText({ order, orderBy }: Pick<GroupInfo, 'order' | 'orderBy'>): string {
  return orderBy === undefined ? order : `by ${orderBy.map(keyText).join(', ')}`;
}

export function keyText(key: OrderKey): string {
  if (typeof key === 'string') return key;
  return `tag ${key.tag}${key.namespace === undefined ? '' : ` in ${key.namespace}`}`;
}
