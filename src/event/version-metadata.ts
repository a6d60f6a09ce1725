import { invalidArgument } from '../base/index.js';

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
  const [actual, expected] = [namespace.split('/'), template.split('/')];
  return actual.length === expected.length && expected.every((part, at) => part === actual[at] || part[0] === '{');
}

/** Labels metadata with the `dataVersion` of a draft or a typed event, replacing the version of any other event. */
export function withDataVersion(
  metadata: ReadonlyMap<string, string> | undefined,
  version: unknown,
  field: string,
): ReadonlyMap<string, string> | undefined {
  if (typeof version !== 'number' || !isVersionText(String(version)))
    throw invalidArgument(`${field}.dataVersion: must be a positive integer`);
  if ((metadata?.get(VERSION_KEY) ?? '1') === String(version)) return metadata;
  const labeled = new Map(metadata).set(VERSION_KEY, String(version));
  labeled.delete(COMPATIBLE_KEY);
  return labeled;
}
