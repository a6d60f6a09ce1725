/** Lists the events that lack a derived tag, so that a typed client can repair them. */

import { invalidArgument, LIMITS } from '../../base/index.ts';
import type { proto } from '../../codecs/index.ts';
import { type Event, formatEventId, narrowed, parseEventId, sizeOf } from '../../event/index.ts';
import { retryIfOvertaken, type Stream } from '../../stream/index.ts';
import type { Scope } from '../context/authorize.ts';
import type { Reader } from '../read/read-resources.ts';

/** See proto/flotilla/v1/definition_service.proto. */
export interface TagSamples extends Pick<proto.SampleTagsResponse, 'endId' | 'incarnation'> {
  readonly samples: readonly TagSample[];
  readonly linkIndex: number;
}

interface TagSample extends Omit<proto.TagSample, 'events'> {
  readonly events: readonly Event[];
}

interface Source {
  readonly stream: Stream;
  readonly scope: Scope | undefined;
  readonly reader: Reader;
  readonly mayAppend: boolean;
}

/** Answers as many of the first queries as fit into one response. */
export async function tagSamples(source: Source, request: proto.SampleTagsRequest): Promise<TagSamples> {
  const { stream, reader } = source;
  const endId = await endIdOf(stream);
  const samples: TagSample[] = [];
  const endMs = performance.now() + LIMITS.tagQueriesMs;
  let bytes = 0;
  for (const [at, query] of request.queries.slice(0, LIMITS.derivedTags).entries()) {
    if (reader.isDue) await reader.next();
    const page = await pageOf(source, query, request.recordedOnly, `queries[${at}]`);
    const isRepairable = stream.tags.watches.recorded.has(query.glob, query.tagName, query.version || 1);
    samples.push({ mayRepair: isRepairable && source.mayAppend, ...page });
    for (const event of page.events) bytes += sizeOf(event);
    if (bytes >= LIMITS.readResponseBytes || performance.now() > endMs) break;
  }
  return { samples, endId, incarnation: stream.group.incarnation, linkIndex: stream.index.links.appliedIndex };
}

async function pageOf(
  { stream, scope, reader }: Source,
  { glob, tagName, start, version }: proto.TagQuery,
  recordedOnly: boolean,
  field: string,
): Promise<Pick<TagSample, 'events' | 'hasMore'>> {
  if (glob === '') throw invalidArgument(`${field}.glob: must not be empty`);
  if (!/^[^:]+$/.test(tagName)) throw invalidArgument(`${field}.tag_name: is empty or has a colon`);
  if (version < 0) throw invalidArgument(`${field}.version: must not be negative`);
  const { watches } = stream.tags;
  const watch = watches.watchOf(glob, tagName, version || 1);
  const { rule } = watch;
  const tag = watches.recorded.tagOf(rule);
  if (recordedOnly && (tag === undefined || tag.pending || (tag.version ?? 1) !== rule.version)) return NO_EVENTS;
  let afterCounter = start?.value ? parseEventId(start.value, `${field}.after`).counter : 0;
  await watches.update([watch], reader);
  const first = watch.events.find(
    ({ id, namespace }) => id.counter > afterCounter && scope?.matches(namespace) !== false,
  );
  if (first === undefined && watch.through >= stream.state.lastCounter) return NO_EVENTS;
  afterCounter = Math.max(afterCounter, first === undefined ? watch.through : first.id.counter - 1);
  const query = { namespaces: scope === undefined ? rule.namespaces : narrowed(rule.namespaces, scope) };
  const terms = { query, tagName, version: rule.version, limit: LIMITS.untaggedEvents, slices: reader };
  for (;;) {
    const { events, nextAfter } = await reader.step(() => stream.untagged({ afterCounter, ...terms }));
    if (events.length > 0 || nextAfter === undefined) return { events, hasMore: nextAfter !== undefined };
    afterCounter = nextAfter;
  }
}

const NO_EVENTS = { events: [], hasMore: false };

function endIdOf(stream: Stream): Promise<string> {
  return retryIfOvertaken(stream.group, async () => {
    const { lastCounter } = stream.state;
    const last = stream.first.firstCounter <= lastCounter ? await stream.events.locate(lastCounter) : undefined;
    return last === undefined ? '' : formatEventId(last.id);
  });
}
