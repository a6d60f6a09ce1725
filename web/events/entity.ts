/** The prefix that a parked copy adds to the namespace of its event. */
const PARKED_PREFIX = /^\/\$parked\/[^/]+(?=\/)/;

/** Escapes the wildcards in a namespace. */
export function literalGlob(namespace: string): string {
  return namespace.replace(/[*?[]/g, '[$&]');
}

/**
 * Guesses the entity that a namespace belongs to: everything up to its last component that looks like an id. Without
 * one, the last of three or more components is taken to be the kind of event. A parked copy belongs to the
 * entity of its event.
 */
export function entityOf(name: string): string {
  const namespace = name.replace(PARKED_PREFIX, '');
  const parts = namespace.split('/');
  const first = parts[0] === '' ? 1 : 0;
  const id = parts.findLastIndex((part, at) => at > first && /[\d@]/.test(part) && !/^[a-z-]*v\d+$/.test(part));
  if (id !== -1) return parts.slice(0, id + 1).join('/');
  return parts.length - first >= 3 ? parts.slice(0, -1).join('/') : namespace;
}
