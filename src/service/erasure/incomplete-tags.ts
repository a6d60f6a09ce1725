import { FlotillaError } from '../../base/index.ts';
import type { ErasureTerms } from '../../codecs/index.ts';
import { globsOfPatterns, mayMatchTemplate, patternsOf } from '../../event/index.ts';
import type { Stream } from '../../stream/index.ts';

/** A node cannot derive tags, but the stream records which ones a migration has left incomplete. */
export function requireCompleteTags(
  definitions: Stream['state']['definitions'],
  filter: NonNullable<ErasureTerms['filter']>,
): void {
  const selected = [filter, ...(filter.anyOf ?? [])].flatMap(({ tags = [] }) => tags);
  const globs = globsOfPatterns(patternsOf(filter));
  for (const { template, tags, invalidIds } of definitions)
    for (const { name, pending } of tags) {
      if (!(pending || invalidIds.length > 0) || !selected.some((tag) => tag.startsWith(`${name}:`))) continue;
      if (!filter.ignoreCase && !globs.some((glob) => mayMatchTemplate(glob, template))) continue;
      const cause = pending
        ? 'migrate() has not finished adding it; run migrate() first'
        : 'migrate() has accepted invalid ones; erase with the typed client, which checks them';
      throw new FlotillaError(
        'MIGRATION_NEEDED',
        `an erasure by the tag "${name}" may miss ${template} events, because ${cause}. To erase the other events ` +
          'anyway, pass accept: true, or --accept on the command line. Nothing was erased',
      );
    }
}
