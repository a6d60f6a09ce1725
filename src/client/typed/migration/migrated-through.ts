import { LIMITS } from '../../../base/index.ts';
import type { proto } from '../../../codecs/index.ts';
import type { ClientContext } from '../../connection/client-context.ts';
import type { EventKind } from '../event-kind.ts';
import { derivationsOf, hasNewUpcast } from './fingerprints.ts';
import { lacksTag, sampleAfter } from './stored-events.ts';

/** The id up to which a migration has added a tag, or empty if this program derives it in another way. */
export function recordedThrough(kind: EventKind, name: string, recorded: proto.Definition | undefined): string {
  if (recorded === undefined || hasNewUpcast(kind, name, recorded.version)) return '';
  const tag = recorded.tags.find((each) => each.name === name);
  return tag?.derivation === (derivationsOf(kind).get(name) ?? '') ? tag.completeThrough : '';
}

/** Like {@link recordedThrough}, but also reads a few events, because the schema or another branch may have changed. */
export async function migratedThrough(
  context: ClientContext,
  kind: EventKind,
  name: string,
  recorded: proto.Definition | undefined,
  signal?: AbortSignal,
): Promise<string> {
  const endAt = recordedThrough(kind, name, recorded);
  if (endAt === '') return '';
  for await (const event of sampleAfter(context, kind, '', { limit: LIMITS.definitionSamples, endAt, signal }))
    if (lacksTag(kind, event, name)) return '';
  return endAt;
}
