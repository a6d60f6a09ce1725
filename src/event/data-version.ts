import { invalidArgument } from '../base/index.ts';
import type { NewEvent } from './event.ts';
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

/** The key of an input under which the typed client and the command line pass {@link NewEvent.definedAs}. */
export const DEFINED_AS = Symbol.for('flotilla.definedAs');

/** See event.proto. */
export interface KindVersion {
  readonly template: string;
  readonly version: number;
  readonly compatibleSince: number;
}

/** See event.proto. */
export interface EventVersions {
  readonly allowUnversioned: boolean;
  readonly exemptions: number[];
  readonly kinds: KindVersion[];
}

export function describeVersions(events: readonly NewEvent[]): EventVersions {
  const exemptions: number[] = [];
  const kinds = new Map<string, KindVersion>();
  let allowUnversioned = true;
  for (const [at, { definedAs: template, metadata }] of events.entries()) {
    const version = Number(metadata?.get(VERSION_KEY) ?? 0);
    if (version === 0 && template === undefined) allowUnversioned = false;
    else if (version === 0) exemptions.push(at);
    else if (template && Number.isSafeInteger(version) && version > (kinds.get(template)?.version ?? 1))
      kinds.set(template, { template, version, compatibleSince: Number(metadata?.get(COMPATIBLE_KEY)) || version });
  }
  return { allowUnversioned, exemptions: allowUnversioned ? [] : exemptions, kinds: [...kinds.values()] };
}
