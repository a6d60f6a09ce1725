/** Compares a caller's events with the stream's recorded definitions. */
import { runSliced } from '../../async/index.js';
import { type Caller, invalidArgument, type Work } from '../../base/index.js';
import { hasKnownVersion, openBody, openingBody, type PackedBody } from '../../codecs/index.js';
import {
  DefinitionCheck,
  type LabeledEvent,
  type MissingLabels,
  missingVersionText,
  type NewEvent,
} from '../../event/index.js';
import type { Stream } from '../../stream/index.js';
import { isPermitted, namespacesFor, uncounted } from '../context/authorize.js';

export interface LabelChecks {
  /** Requests a receipt's `missingLabels`. */
  readonly checksLabels?: boolean;
  /** If set, events must state their version. These are the positions of those that are known to have version 1. */
  readonly versionExemptions?: readonly number[];
}

/** For events that were written as JSON or as CloudEvents. Programs with definitions rightly omit version 1. */
export function labelChecksOf(events: readonly NewEvent[]): LabelChecks {
  return { checksLabels: true, versionExemptions: events.flatMap((event, at) => (hasKnownVersion(event) ? [at] : [])) };
}

export function requireVersions({ body }: PackedBody, exemptions: readonly number[], stream: Stream): void {
  if (!stream.state.definitions.some(({ version }) => version > 1)) return;
  const [events, exempt] = [openBody(body), new Set(exemptions)];
  for (let at = 0; at < events.count; at++)
    if (!exempt.has(at))
      requireVersion({ namespace: events.namespaceOf(at), metadata: events.metadataOf(at) }, stream, `events[${at}]`);
}

/** Applies to every caller, so the message does not reveal the template. */
export function requireVersion(event: LabeledEvent, stream: Stream, field: string): void {
  const definition = new DefinitionCheck(stream.state.definitions).versionLackedBy(event);
  if (definition === undefined) return;
  const text = missingVersionText(definition, { metadata: (key, value) => `the metadata ${key}=${value}` });
  throw invalidArgument(`${field}: ${text} (--metadata, or --map metadata.KEY=VALUE, on the command line)`);
}

export type LabelCheck = (event: LabeledEvent) => MissingLabels | undefined;

/** Reports only on the namespaces that the caller may read. Returns undefined if there is nothing to check. */
export function labelCheckFor(caller: Caller, name: string, stream: Stream): LabelCheck | undefined {
  const { definitions } = stream.state;
  if (definitions.length === 0 || !isPermitted(caller, 'read', name)) return undefined;
  const check = new DefinitionCheck(definitions);
  if (check.isEmpty) return undefined;
  const scope = namespacesFor(uncounted(caller), 'read', name);
  return (event) => (scope?.matches(event.namespace) === false ? undefined : check.take(event));
}

export async function missingLabelsIn(
  { body }: PackedBody,
  check: LabelCheck,
  stream: Stream,
): Promise<MissingLabels[]> {
  return await runSliced(stream.slices, checking(body, check));
}

/** An event may be compared with every template, so a step takes few of them. */
const EVENTS_AT_ONCE = 32;

function* checking(body: Uint8Array, check: LabelCheck): Work<MissingLabels[]> {
  const events = yield* openingBody(body);
  const found: MissingLabels[] = [];
  for (let at = 0; at < events.count; at++) {
    const missing = check({
      namespace: events.namespaceOf(at),
      tags: events.tagsOf(at),
      metadata: events.metadataOf(at),
    });
    if (missing !== undefined) found.push(missing);
    if ((at + 1) % EVENTS_AT_ONCE === 0) yield;
  }
  return found;
}
