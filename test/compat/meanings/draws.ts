/** Random choices that the generators share. */
import { inspect } from 'node:util';
import { type Random, seededRandom } from '../../../src/base/index.ts';
import { between, pick } from '../../../src/sim/draws.ts';

export function keyOf<Key extends string>(random: Random, choices: Readonly<Record<Key, unknown>>): Key {
  return pick(random, Object.keys(choices) as Key[]);
}

/** From `low` to `high` draws, without the repeated ones. */
export function several<Item>(random: Random, items: readonly Item[], low: number, high: number): Item[] {
  return [...new Set(Array.from({ length: between(random, low, high) }, () => pick(random, items)))];
}

/** The source text of a value. Unlike JSON, it keeps undefined properties. */
export function literal(value: unknown): string {
  return inspect(value, { depth: null, breakLength: Number.POSITIVE_INFINITY, compact: true });
}

const HISTORY_EVENTS = 8;

/**
 * Source text that connects to a stream with events to select. The data identifies each one. Creating a stream costs
 * more than most programs do, so those that leave its events unchanged share one of a few.
 */
export function history(choice: Random, isShared: boolean): string {
  const random = isShared ? seededRandom(between(choice, 1, 3)) : choice;
  const events = Array.from({ length: HISTORY_EVENTS }, (_, n) => ({
    namespace: pick(random, ['/orders/1', '/orders/2', '/orders/1/lines', '/orders', '/Orders/3', '/users/1']),
    type: pick(random, ['placed', 'paid']),
    tags: several(random, ['customer:7', 'customer:8', 'urgent'], 0, 2),
    data: { n },
  }));
  return `const events = [\n  ${events.map(literal).join(',\n  ')},\n];
const client = await ${isShared ? 'sharedStream' : 'newStream'}(events);`;
}
