/** Refuses events that state no version although the stream has recorded several for their kind. */
import { type FlotillaError, invalidArgument, LIMITS } from '../../base/index.ts';
import { openBody, type PackedBody } from '../../codecs/index.ts';
import {
  compileGlob,
  describeVersions,
  type EventVersions,
  type Glob,
  type KindVersion,
  type LabeledEvent,
  missingVersionText,
  type NewEvent,
  versionLackedBy,
} from '../../event/index.ts';
import type { WrittenVersion } from '../../state-machines/stream/index.ts';
import type { Stream } from '../../stream/index.ts';

export interface LabelChecks {
  /** If set, events must state their version. These are the positions of those that are known to have version 1. */
  readonly versionExemptions?: readonly number[];
  /** The versions to record once the events are stored. */
  readonly kinds?: readonly KindVersion[];
}

/** For events that were written as JSON or as CloudEvents. */
export function labelChecksOf(events: readonly NewEvent[]): LabelChecks {
  return labelChecksFrom(describeVersions(events));
}

/** Without `versions`, every event is checked. */
export function labelChecksFrom(versions: EventVersions | undefined): LabelChecks {
  const { allowUnversioned = false, exemptions = [], kinds = [] } = versions ?? {};
  const recordable = kinds
    .slice(0, LIMITS.writtenVersions)
    .filter(({ template, version }) => version > 1 && template.length <= LIMITS.namespaceBytes);
  return {
    ...(!allowUnversioned && { versionExemptions: exemptions }),
    ...(kinds.length > 0 && { kinds: recordable }),
  };
}

export function versionRefusalIn(
  { body }: PackedBody,
  { versionExemptions }: LabelChecks,
  stream: Stream,
): FlotillaError | undefined {
  if (versionExemptions === undefined) return undefined;
  const { definitions, writtenVersions } = stream.state;
  if (writtenVersions.length === 0 && !definitions.some(({ version }) => version > 1)) return undefined;
  const events = openBody(body);
  const exempt = new Set(versionExemptions);
  for (let at = 0; at < events.count; at++) {
    const event = { namespace: events.namespaceOf(at), metadata: events.metadataOf(at) };
    const refusal = exempt.has(at) ? undefined : versionRefusalOf(event, stream, `events[${at}]`);
    if (refusal !== undefined) return refusal;
  }
  return undefined;
}

/** Applies to every caller, so the message does not reveal the template. */
export function versionRefusalOf(event: LabeledEvent, { state }: Stream, field: string): FlotillaError | undefined {
  const migrated = versionLackedBy(state.definitions, event);
  const written = versionLackedBy(state.writtenVersions, event, (each) => isWithin(each, event.namespace));
  const newest = (written?.version ?? 0) > (migrated?.version ?? 0) ? written : migrated;
  if (newest === undefined) return undefined;
  const text = missingVersionText(newest, (key, value) => `the metadata ${key}=${value}`);
  return invalidArgument(`${field}: ${text}`);
}

const GLOBS = new WeakMap<WrittenVersion, Glob>();

function isWithin(written: WrittenVersion, namespace: string): boolean {
  const { within } = written;
  return within === undefined || GLOBS.getOrInsertComputed(written, () => compileGlob(within)).matches(namespace);
}
