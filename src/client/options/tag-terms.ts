/** The part of a tag before its colon, or undefined if it has none. */
export function nameOf(tag: string): string | undefined {
  const colon = tag.indexOf(':');
  return colon > 0 ? tag.slice(0, colon) : undefined;
}

/** Takes a filter, a query item or a list of items. */
export function tagsIn(terms: unknown): string[] {
  if (typeof terms !== 'object' || terms === null) return [];
  if (Array.isArray(terms)) return terms.flatMap(tagsIn);
  const { tags, anyOf } = terms as Record<string, unknown>;
  return [tags, tagsIn(anyOf)].flat().filter((tag) => typeof tag === 'string');
}
