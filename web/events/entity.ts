/** Escapes the wildcards in a namespace. */
export function literalGlob(namespace: string): string {
  return namespace.replace(/[*?[]/g, '[$&]');
}

/**
 * Guesses the entity that a namespace belongs to: everything up to its last component that looks like an id. Without
 * one, the last of three or more components is taken to be the kind of event.
 */
export function entityOf(namespace: string): string {
  const parts = namespace.split('/');
  const first = parts[0] === '' ? 1 : 0;
  const id = parts.findLastIndex((part, at) => at > first && /[\d@]/.test(part) && !/^[a-z-]*v\d+$/.test(part));
  if (id !== -1) return parts.slice(0, id + 1).join('/');
  return parts.length - first >= 3 ? parts.slice(0, -1).join('/') : namespace;
}
