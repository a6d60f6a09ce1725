/** Keeps a new consumer group or projection from skipping stored events. Existing ones are never stopped. */
import { FlotillaError, invalidArgument } from '../../../base/index.js';
import { parseEventId } from '../../../event/index.js';
import { definitionsByGlob } from '../../admin/recorded-definitions.js';
import type { ClientContext } from '../../connection/client-context.js';
import type { CallOptions } from '../../connection/signals.js';
import type { GroupOptions } from '../../consumers/group-options.js';
import type { TagCheck } from '../../produce/tag-guard.js';
import type { EventCatalog } from '../event-catalog.js';
import { eventsAfter, nameOfTag } from './stored-events.js';
import { gainsOf, tagSelections } from './tag-selection.js';

const ADVICE = 'select by template and test the data in the handler, or pass a later start';

/** False also if the caller may not ask. */
export async function isNew(consumer: { info(options: CallOptions): unknown }, signal?: AbortSignal): Promise<boolean> {
  try {
    await consumer.info({ signal });
    return false;
  } catch (error) {
    if (!(error instanceof FlotillaError) || !['NOT_FOUND', 'PERMISSION_DENIED'].includes(error.code)) throw error;
    return error.code === 'NOT_FOUND';
  }
}

/** A consumer group sees only the tags that an event was appended with. */
export async function requireOriginalTags(
  context: ClientContext,
  catalog: EventCatalog,
  options: GroupOptions,
  check: TagCheck,
  signal: AbortSignal | undefined,
): Promise<void> {
  try {
    await check.run(signal);
    await requireNoneAdded(context, catalog, options, signal);
  } catch (error) {
    if (!(error instanceof FlotillaError)) throw error;
    if (error.code === 'MIGRATION_NEEDED')
      throw new FlotillaError(error.code, `${error.message}. A consumer group skips them even then, so ${ADVICE}`);
    if (error.code !== 'PERMISSION_DENIED') throw error;
  }
}

/** Events do not show which of their tags were added, so all count up to the last one that a migration has tagged. */
async function requireNoneAdded(
  context: ClientContext,
  catalog: EventCatalog,
  options: GroupOptions,
  signal: AbortSignal | undefined,
): Promise<void> {
  const definitions = await definitionsByGlob(context, signal);
  const gains = gainsOf(options);
  const start: { after?: string; since?: Date | string | number } =
    typeof options.start === 'object' ? options.start : {};
  for (const { kinds, tags } of tagSelections(catalog.kinds, options))
    for (const { template } of kinds)
      for (const { name, addedThrough: endAt } of definitions.get(template.glob)?.tags ?? []) {
        const added = tags.filter((tag) => nameOfTag(tag) === name);
        if (endAt === '' || added.length === 0 || counterOf(start.after) >= counterOf(endAt)) continue;
        const read = { glob: template.glob, tags, endAt, where: options.where, since: start.since, signal };
        for await (const events of eventsAfter(context, start.after ?? '', read))
          for (const { id, counter, namespace, type, tags: all } of events)
            if (gains({ counter, namespace, type, tags: all.filter((tag) => !added.includes(tag)) }, added))
              throw invalidArgument(
                `tags: a consumer group would skip the ${template.text} events that got the tag "${name}" from ` +
                  `migrate(), such as ${id}; ${ADVICE}`,
              );
      }
}

function counterOf(id: string | undefined): number {
  return id ? parseEventId(id, 'start.after').counter : 0;
}
