import type { ClientContext } from '../connection/client-context.js';
import { tagsIn } from '../options/tag-terms.js';
import { warnOnce } from '../options/warnings.js';
import { definitionsByGlob } from './recorded-definitions.js';

/** An untyped erasure cannot derive tags, but the stream records which ones a migration has left incomplete. */
export async function warnOfIncompleteTags(
  context: ClientContext,
  selector: object,
  signal: AbortSignal | undefined,
): Promise<void> {
  const selected = tagsIn(selector);
  if (selected.length === 0) return;
  // Ignore a failure, because the erasure has succeeded and its caller may lack the permission to read.
  const definitions = await definitionsByGlob(context, signal).catch(() => undefined);
  for (const { template, tags, invalidIds } of definitions?.values() ?? [])
    for (const { name, pending } of tags) {
      if (!(pending || invalidIds.length > 0) || !selected.some((tag) => tag.startsWith(`${name}:`))) continue;
      const cause = pending
        ? 'migrate() has not finished adding it; run migrate(), and repeat the erasure'
        : 'migrate() has accepted invalid ones; repeat the erasure with the typed client, which checks them';
      warnOnce(
        'FLOTILLA_MISSING_TAGS',
        `an erasure by the tag "${name}" may miss ${template} events of the stream "${context.stream}", ` +
          `because ${cause}`,
      );
    }
}
