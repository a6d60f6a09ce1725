/**
 * Adds an item to a list, and returns the list to use from then on. Meant for lists that usually get one item, because
 * the first `push` to an empty array reserves room for 17.
 */
export function pushed<Item>(list: Item[], item: Item): Item[] {
  if (list.length === 0) return [item];
  list.push(item);
  return list;
}
