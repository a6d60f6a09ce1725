type Step<Item> = (item: Item) => boolean | Promise<boolean>;

/**
 * Like `items.every(step)`, but waits for each step before the next one starts. It returns a promise only if a step
 * does, because most steps finish at once and an `await` would cost more than they do.
 */
export function everyInTurn<Item>(items: readonly Item[], step: Step<Item>, from = 0): boolean | Promise<boolean> {
  for (let at = from; at < items.length; at++) {
    const result = step(items[at] as Item);
    if (result === false) return false;
    if (result !== true) return continueAfter(result, items, step, at + 1);
  }
  return true;
}

function continueAfter<Item>(result: Promise<boolean>, items: readonly Item[], step: Step<Item>, next: number) {
  return result.then((wantsMore) => wantsMore && everyInTurn(items, step, next));
}
