/** The part of a tag before its colon, or undefined if it has none. */
export function nameOf(tag: string): string | undefined {
  const colon = tag.indexOf(':');
  return colon > 0 ? tag.slice(0, colon) : undefined;
}
