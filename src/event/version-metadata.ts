/** The metadata key for the version of an event's data. An event without it has version 1. */
export const VERSION_KEY = 'flotilla-version';

/** An event without this metadata key can be read only by a definition of its own version or later. */
export const COMPATIBLE_KEY = 'flotilla-compatible-since';

export function isVersionText(text: string): boolean {
  return /^[1-9]\d*$/.test(text);
}

/** Whether the copy of a typed event is still of the kind that its template, such as `/orders/{id}`, names. */
export function fitsTemplate(namespace: unknown, template: unknown): boolean {
  if (typeof namespace !== 'string' || typeof template !== 'string') return false;
  const actual = namespace.split('/');
  const expected = template.split('/');
  return actual.length === expected.length && expected.every((part, at) => part === actual[at] || part[0] === '{');
}

/** Whether an input is the copy of an event that was read, or the JSON of a draft as releases up to 0.7.0 wrote it. */
export function isStoredCopy(timestamp: unknown, hasId: boolean): boolean {
  return timestamp === null || (Boolean(timestamp) && hasId);
}
