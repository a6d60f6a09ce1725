/** Compares a caller's events with the stream's recorded definitions. The result only serves a warning. */
import { runSliced } from '../../async/index.js';
import type { Caller, Work } from '../../base/index.js';
import { openingBody, type PackedBody } from '../../codecs/index.js';
import { DefinitionCheck, type LabeledEvent, type MissingLabels } from '../../event/index.js';
import type { Stream } from '../../stream/index.js';
import { isPermitted, namespacesFor, uncounted } from '../context/authorize.js';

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
