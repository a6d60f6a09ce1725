/** Refuses events that state no version although their recorded definition has several. */
import { type FlotillaError, invalidArgument } from '../../base/index.ts';
import { hasKnownVersion, openBody, type PackedBody } from '../../codecs/index.ts';
import { type LabeledEvent, missingVersionText, type NewEvent, versionLackedBy } from '../../event/index.ts';
import type { Stream } from '../../stream/index.ts';

export interface LabelChecks {
  /** If set, events must state their version. These are the positions of those that are known to have version 1. */
  readonly versionExemptions?: readonly number[];
}

/** For events that were written as JSON or as CloudEvents. Programs with definitions rightly omit version 1. */
export function labelChecksOf(events: readonly NewEvent[]): LabelChecks {
  return { versionExemptions: events.flatMap((event, at) => (hasKnownVersion(event) ? [at] : [])) };
}

export function versionRefusalIn(
  { body }: PackedBody,
  { versionExemptions }: LabelChecks,
  stream: Stream,
): FlotillaError | undefined {
  if (versionExemptions === undefined || !stream.state.definitions.some(({ version }) => version > 1)) return undefined;
  const [events, exempt] = [openBody(body), new Set(versionExemptions)];
  for (let at = 0; at < events.count; at++) {
    const event = { namespace: events.namespaceOf(at), metadata: events.metadataOf(at) };
    const refusal = exempt.has(at) ? undefined : versionRefusalOf(event, stream, `events[${at}]`);
    if (refusal !== undefined) return refusal;
  }
  return undefined;
}

/** Applies to every caller, so the message does not reveal the template. */
export function versionRefusalOf(event: LabeledEvent, stream: Stream, field: string): FlotillaError | undefined {
  const definition = versionLackedBy(stream.state.definitions, event);
  if (definition === undefined) return undefined;
  const text = missingVersionText(definition, (key, value) => `the metadata ${key}=${value}`);
  return invalidArgument(`${field}: ${text} (--metadata, or --map metadata.KEY=VALUE, on the command line)`);
}
