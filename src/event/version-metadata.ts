/** The metadata key for the version of an event's data. An event without it has version 1. */
export const VERSION_KEY = 'flotilla-version';

/** An event without this metadata key can be read only by a definition of its own version or later. */
export const COMPATIBLE_KEY = 'flotilla-compatible-since';

export function isVersionText(text: string): boolean {
  return /^[1-9]\d*$/.test(text);
}
