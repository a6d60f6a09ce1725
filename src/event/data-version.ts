import { invalidArgument } from '../base/index.ts';
import { COMPATIBLE_KEY, isVersionText, VERSION_KEY } from './version-metadata.ts';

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
