import { FlotillaError, LIMITS, messageOf } from '../../../base/index.ts';
import { hasTagNamed } from '../../../event/index.ts';
import { isTaskNamespace } from '../../../tasks/index.ts';
import type { ClientContext } from '../../connection/client-context.ts';
import { resumableRead } from '../../connection/resumable-read.ts';
import type { Event } from '../../read/event.ts';
import { EventRead } from '../../read/event-read.ts';
import type { ReadOptions } from '../../read/read-options.ts';
import type { EventKind } from '../event-kind.ts';
import { tagOf, tagsOf } from '../tag-values.ts';
import { trialTags } from '../trial-tags.ts';

/** What a definition makes of a stored event. */
export type Derived =
  | { readonly kind: 'valid'; readonly names: string[]; readonly missing: string[] }
  | { readonly kind: 'newer' }
  | { readonly kind: 'INVALID_EVENTS' | 'INVALID_TAGS'; readonly cause: string };

export function derive(kind: EventKind, event: Event): Derived {
  const { metadata, tags } = event;
  // Nodes list events by the template's glob, which can also match those of a task.
  if (isTaskNamespace(event.namespace) && !kind.match(event.namespace))
    return { kind: 'valid', names: [], missing: [] };
  if (kind.versions.isTooNew(metadata)) return { kind: 'newer' };
  let step: 'INVALID_EVENTS' | 'INVALID_TAGS' = 'INVALID_EVENTS';
  try {
    const data = kind.dataIn(event, metadata);
    step = 'INVALID_TAGS';
    const values = kind.tagValuesOf(event.namespace, data);
    const missing = tagsOf(values, 'tags').filter((tag, at, all) => !tags.includes(tag) && all.indexOf(tag) === at);
    return { kind: 'valid', names: Object.keys(values), missing };
  } catch (error) {
    return { kind: step, cause: messageOf(error) };
  }
}

/** The derived tags that a stored event lacks. An event that the definition cannot read derives none. */
export function missingTags(kind: EventKind, event: Event): readonly string[] {
  const derived = derive(kind, event);
  return derived.kind === 'valid' ? derived.missing : [];
}

/** The tags of an event that fails its definition. They are a guess if the `tags` function fails too. */
export function rawTagsOf(
  kind: EventKind,
  event: Event,
  names: ReadonlySet<string>,
): { tags: string[]; isGuess: boolean } {
  const tagsFrom = (valuesOf: (name: string) => unknown): string[] =>
    [...names]
      .filter((name) => !hasTagNamed(event.tags, name))
      .flatMap((name) =>
        [valuesOf(name)]
          .flat()
          .filter((value) => typeof value === 'string' || typeof value === 'number')
          .map((value) => tagOf(name, String(value))),
      );
  try {
    const values = kind.unvalidatedTagValuesOf(event);
    return { tags: tagsFrom((name) => values[name]), isGuess: false };
  } catch {
    // The tags that depend on the parameters may need no data.
    const own = trialTags(kind.tags, kind.match(event.namespace));
    const any = trialTags(kind.tags);
    return { tags: tagsFrom((name) => (own[name] === any[name] ? undefined : own[name])), isGuess: true };
  }
}

/** The id of the stream's last event, or empty. */
export async function endIdOf(context: ClientContext, signal?: AbortSignal): Promise<string> {
  const read = new EventRead(context, { backwards: true, limit: 1, consistency: 'confirmed', signal });
  for await (const _ of resumableRead(context, () => read));
  return read.endId;
}

/** Reads the retained events after an id, or all if it is empty. Events that retention removes need no tags. */
export async function* eventsAfter(
  context: ClientContext,
  after: string,
  options: ReadOptions,
): AsyncGenerator<Event[], void, undefined> {
  for (let startAfter = after || undefined; ; startAfter = undefined) {
    let hasRead = false;
    try {
      for await (const events of resumableRead(context, () => new EventRead(context, { ...options, startAfter }))) {
        hasRead = true;
        yield events;
      }
      return;
    } catch (error) {
      if (!(error instanceof FlotillaError) || error.code !== 'POSITION_REMOVED') throw error;
      if (startAfter !== undefined || hasRead) continue;
      if ((options.endAt ?? options.endBefore) === undefined) throw error;
      return;
    }
  }
}

/** Reads up to `limit` of a kind's oldest events after an id, and then as many of its newest. */
export async function* sampleAfter(
  context: ClientContext,
  kind: EventKind,
  after: string,
  options: ReadOptions & { readonly limit: number },
): AsyncGenerator<Event, void, undefined> {
  let from = after;
  for (const backwards of [false, true]) {
    let count = 0;
    let bytes = 0;
    for await (const events of eventsAfter(context, from, { glob: kind.template.glob, backwards, ...options })) {
      for (const event of events) {
        bytes += event.data.byteLength;
        if (kind.match(event.namespace) !== undefined) yield event;
      }
      count += events.length;
      from = events.at(-1)?.id ?? from;
      if (bytes > LIMITS.sampleBytes) break;
    }
    if ((count < options.limit && bytes <= LIMITS.sampleBytes) || from === options.endAt) return;
  }
}

const PARALLEL_KINDS = 4;

/** Runs `task` for a few items at a time. */
export async function forEachKind<Item>(items: readonly Item[], task: (item: Item) => Promise<void>): Promise<void> {
  for (let at = 0; at < items.length; at += PARALLEL_KINDS)
    await Promise.all(items.slice(at, at + PARALLEL_KINDS).map(task));
}
