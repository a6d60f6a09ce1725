import { invalidArgument, messageOf } from '../../base/index.ts';
import { COMPATIBLE_KEY, isVersionText, VERSION_KEY } from '../../event/index.ts';
import { isMetadata, type Metadata, mapOf, withJsonForm } from '../options/metadata.ts';
import type { EventInput } from '../produce/event-input.ts';

/** Converts data to the next version. Annotate the parameter with the old type, or parse it with the old schema. */
export type Upcast<Next = unknown> = { upcast(data: unknown): Next }['upcast'];

export interface VersionOptions<Data = unknown> {
  /** The version of `data`, which is stored with each event. Default: 1, which also applies to events without one. */
  readonly version?: number | undefined;
  /**
   * One function per earlier version, oldest first. They run when an event is read, and `data` validates the final
   * result.
   */
  readonly upcast?: readonly [...Upcast[], Upcast<Data>] | undefined;
  /**
   * The oldest version whose schema reads this version's data correctly, as it does if fields were only added. Programs
   * with that version or a later one treat the event as known. Default: `version`.
   */
  readonly compatibleSince?: number | undefined;
}

/** The versions of one event definition. */
export class Versions {
  readonly current: number;
  readonly compatibleSince: number;
  private readonly upcasts: readonly Upcast[];
  private readonly entries: [string, string][] = [];

  constructor({ version = 1, upcast, compatibleSince = version }: VersionOptions, field: string) {
    if (!Number.isSafeInteger(version) || version < 1)
      throw invalidArgument(`${field}.version: must be a positive integer`);
    const upcasts: unknown = upcast ?? [];
    if (version === 1 && Array.isArray(upcasts) && upcasts.length > 0)
      throw invalidArgument(`${field}.upcast: version 1 has no earlier version; set version: ${upcasts.length + 1}`);
    if (!Array.isArray(upcasts) || upcasts.length !== version - 1 || upcasts.some((each) => typeof each !== 'function'))
      throw invalidArgument(
        `${field}.upcast: version ${version} needs an array with one function per earlier version, oldest first`,
      );
    if (!Number.isInteger(compatibleSince) || compatibleSince < 1 || compatibleSince > version)
      throw invalidArgument(`${field}.compatibleSince: must be an integer from 1 to ${version}`);
    this.current = version;
    this.compatibleSince = compatibleSince;
    this.upcasts = upcasts;
    if (version > 1) this.entries.push([VERSION_KEY, String(version)]);
    if (compatibleSince < version) this.entries.push([COMPATIBLE_KEY, String(compatibleSince)]);
  }

  /** Changes with the version and the source of the upcasts. A bundler can change it too, which only costs a replay. */
  get signature(): string {
    return [this.current, ...this.upcasts].join('\0');
  }

  /** Sets the version in the metadata of a new event, replacing any version that was copied from another event. */
  stamp(metadata: EventInput['metadata']): EventInput['metadata'] {
    if (metadata === undefined) return this.current === 1 ? undefined : this.withCurrent(undefined);
    // Metadata of any other type is passed through for the append to reject.
    if (!isMetadata(metadata)) return metadata;
    const given = mapOf(metadata);
    const isCurrent = this.current === 1 && !given.has(VERSION_KEY) && !given.has(COMPATIBLE_KEY);
    return isCurrent ? metadata : this.withCurrent(given);
  }

  /** Like {@link stamp}, but returns a plain object, which survives any series of copies of a draft. */
  stampDraft(metadata: EventInput['metadata']): EventInput['metadata'] {
    if (metadata === undefined) return this.current === 1 ? undefined : Object.fromEntries(this.entries);
    const stamped = this.stamp(metadata);
    // Keys of other types are left for the append to reject.
    const isConvertible = stamped instanceof Map && [...stamped.keys()].every((key) => typeof key === 'string');
    return isConvertible ? Object.fromEntries(stamped) : stamped;
  }

  /** The metadata that belongs to the result of {@link upgrade}, so that a copy of both is not upcast again. */
  upgradeMetadata(stored: Metadata): Metadata {
    return versionOf(stored) === this.current ? stored : this.withCurrent(stored);
  }

  private withCurrent(given: Metadata | undefined): Metadata {
    const metadata = new Map<string, string>();
    for (const [key, value] of given ?? []) if (key !== VERSION_KEY && key !== COMPATIBLE_KEY) metadata.set(key, value);
    for (const [key, value] of this.entries) metadata.set(key, value);
    return withJsonForm(metadata);
  }

  /** Whether only a newer definition can read the event. */
  isTooNew(metadata: Metadata): boolean {
    return versionOf(metadata) > this.current && !(Number(metadata.get(COMPATIBLE_KEY)) <= this.current);
  }

  /** Converts stored data to the current version, and passes it to `parse`, which runs that version's schema. */
  upgrade<Parsed>(stored: unknown, metadata: Metadata, parse: (data: unknown) => Parsed): Parsed {
    const version = versionOf(metadata);
    if (version >= this.current) return parse(stored);
    if (Number.isNaN(version)) throw new TypeError(`the metadata ${VERSION_KEY} is not a positive integer`);
    let data = stored;
    for (const [at, upcast] of this.upcasts.slice(version - 1).entries())
      try {
        data = upcast(data);
      } catch (cause) {
        throw new TypeError(`the upcast from version ${version + at} failed: ${messageOf(cause)}`, { cause });
      }
    try {
      return parse(data);
    } catch (cause) {
      const problem = `the upcast from version ${version} to ${this.current} returned invalid data`;
      throw new TypeError(`${problem}: ${messageOf(cause)}`, { cause });
    }
  }
}

/** NaN if the metadata has an invalid version. */
export function versionOf(metadata: Metadata): number {
  const text = metadata.get(VERSION_KEY);
  if (text === undefined) return 1;
  return isVersionText(text) ? Number(text) : Number.NaN;
}
