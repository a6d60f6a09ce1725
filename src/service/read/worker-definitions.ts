import { crc32 } from 'node:zlib';
import { invalidArgument, LIMITS } from '../../base/index.ts';
import { compileNamespaces, patternsWithout } from '../../event/index.ts';
import type { KnownDefinitions, StoredFilter } from '../../state-machines/stream/index.ts';
import type { NewKinds, Stream } from '../../stream/index.ts';

/** See `WorkerDefinitions` in the protocol. */
export interface WorkerDefinitions {
  readonly selected: readonly string[];
  readonly others: readonly string[];
}

export function checkDefinitions({ selected, others }: WorkerDefinitions): void {
  const all = [...selected, ...others];
  if (all.length > LIMITS.queryTemplates || all.join('').length > LIMITS.queryBytes)
    throw invalidArgument(
      `definitions: exceeds the limit of ${LIMITS.queryTemplates} templates or ${LIMITS.queryBytes} characters`,
    );
  compileNamespaces({ templates: selected });
}

/** A collision makes a text count as known, which leads to a warning instead of an automatic change. */
export function isKnown(known: KnownDefinitions | undefined, text: string): boolean {
  return known?.checksums.includes(crc32(text)) === true;
}

/** Returns `known` itself if it has all of the texts. */
export function withKnown(
  stream: Stream,
  known: KnownDefinitions | undefined,
  texts: readonly string[],
): KnownDefinitions {
  const checksums = [...new Set([...(known?.checksums ?? []), ...texts.map((text) => crc32(text))])];
  if (checksums.length === known?.checksums.length) return known;
  return { since: known?.since ?? stream.state.lastCounter, checksums: checksums.slice(-LIMITS.knownDefinitions) };
}

/** Finds the kinds that a worker adds to a filter, that no earlier worker has defined, and that have no history. */
export async function findNewKinds(
  stream: Stream,
  { known, filter }: { readonly known?: KnownDefinitions | undefined; readonly filter: StoredFilter },
  grown: StoredFilter,
  definitions: WorkerDefinitions | undefined,
): Promise<NewKinds | undefined> {
  const added = patternsWithout(grown, filter);
  if (known === undefined || definitions === undefined || added === undefined) return undefined;
  const patterns = new Set([...added.globs, ...added.templates]);
  const candidates = definitions.selected.filter((template) => patterns.has(template) && !isKnown(known, template));
  return await stream.consumers.passed.findNewKinds(candidates, known.since);
}
