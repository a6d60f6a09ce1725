import { FlotillaError } from '../../../base/index.js';
import { parseEventId } from '../../../event/index.js';
import { definitionsByGlob } from '../../admin/recorded-definitions.js';
import type { ClientContext } from '../../connection/client-context.js';
import type { GroupInfo } from '../../consumers/group-info.js';
import type { GroupOptions } from '../../consumers/group-options.js';
import { warnOnce } from '../../options/warnings.js';
import type { TagCheck } from '../../produce/event-form.js';
import type { EventCatalog } from '../event-catalog.js';
import { endIdOf, nameOfTag } from './stored-events.js';
import { tagSelections } from './tag-selection.js';

/** A consumer group does not see added tags, so warn if it selects by one and has not passed those events. */
export async function warnOfAddedTags(
  context: ClientContext,
  catalog: EventCatalog,
  group: { readonly name: string; info(): Promise<GroupInfo> },
  options: GroupOptions,
  check: TagCheck,
): Promise<void> {
  const info = await group.info().catch((error: unknown) => {
    if (error instanceof FlotillaError && error.code === 'NOT_FOUND') return undefined;
    throw error;
  });
  if (info === undefined ? options.start === 'end' : info.lag === 0) return;
  const definitions = await check.warnDuring(definitionsByGlob(context));
  const end = counterOf(await endIdOf(context));
  const isAhead = (id: string): boolean => counterOf(id) > Math.max(0, end - (info?.lag ?? end));
  for (const { kinds, tags } of tagSelections(catalog.kinds, options))
    for (const { template } of kinds)
      for (const { name, addedThrough } of definitions.get(template.glob)?.tags ?? [])
        if (isAhead(addedThrough) && tags.some((tag) => nameOfTag(tag) === name))
          warnOnce(
            'FLOTILLA_MISSING_TAGS',
            `the consumer group "${group.name}" selects by the tag "${name}", and so skips the ${template.text} ` +
              'events that got it from migrate(); select by template and test the data in the handler',
          );
}

function counterOf(id: string): number {
  return id === '' ? 0 : parseEventId(id, 'id').counter;
}
