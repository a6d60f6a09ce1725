import { present, type Random } from '../base/index.ts';

/** A random integer from `low` to `high`, inclusive. */
export function between(random: Random, low: number, high: number): number {
  return low + Math.floor(random() * (high - low + 1));
}

/** A random integer from 0 to `count`, exclusive. */
export function below(random: Random, count: number): number {
  return Math.floor(random() * count);
}

export function pick<Item>(random: Random, items: Iterable<Item>): Item {
  const all = [...items];
  return present(all[Math.floor(random() * all.length)], 'cannot pick from an empty list');
}
