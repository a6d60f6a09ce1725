/*
 * In a filter or permission that the client returns, an empty list means "all". A program may pass such a list back,
 * whereas an empty list that it computed causes a warning in a filter, and is refused in a permission.
 */
const returned = new WeakSet<object>();

export function markReturned(...lists: readonly (readonly string[])[]): void {
  for (const list of lists) returned.add(list);
}

export function wasReturned(list: unknown): boolean {
  return Array.isArray(list) && returned.has(list);
}
