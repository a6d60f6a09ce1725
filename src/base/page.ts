/** Selects part of a list of named items. An empty name and a limit of 0 count as absent. */
export interface PageRequest {
  readonly limit?: number | undefined;
  readonly after?: string | undefined;
}

export interface Page<Item> {
  readonly items: readonly Item[];
  /** The `after` of the next page. Empty on the last page. */
  readonly next: string;
}

/**
 * Returns one page of a list. Pages are in the byte order of the names, so that creating or deleting an item between
 * two requests does not shift other items. Without `limit` and `after`, the whole list is returned in its own order.
 */
export function pageOf<Item extends { readonly name: string }>(
  all: readonly Item[],
  { limit = 0, after = '' }: PageRequest,
): Page<Item> {
  if (limit === 0 && after === '') return { items: all, next: '' };
  const rest = all.filter(({ name }) => name > after).sort((left, right) => (left.name < right.name ? -1 : 1));
  const items = rest.slice(0, limit || undefined);
  return { items, next: items.length < rest.length ? (items.at(-1)?.name ?? '') : '' };
}
