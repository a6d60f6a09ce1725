/** Finds the few stored events from which a client can tell whether a derived tag is missing. */
import { invalidArgument, LIMITS } from '../../base/index.ts';
import type { proto } from '../../codecs/index.ts';
import { type Event, formatEventId, globOfTemplate, parseEventId, sizeOf } from '../../event/index.ts';
import type { Definition } from '../../state-machines/stream/index.ts';
import { retryIfOvertaken, type Stream, sampleTag } from '../../stream/index.ts';
import type { Scope } from '../context/authorize.ts';
import { filterFor } from '../read/read-request.ts';
import type { Reader } from '../read/read-resources.ts';

/** See proto/flotilla/v1/definition_service.proto. */
export interface TagSamples extends Omit<proto.SampleTagsResponse, 'samples'> {
  readonly samples: readonly TagSample[];
}

interface TagSample extends Omit<proto.TagSample, 'events' | 'definition'> {
  readonly events: readonly Event[];
  readonly definition: Definition | undefined;
}

interface Source {
  readonly stream: Stream;
  readonly scope: Scope | undefined;
  /** The definitions that the caller may see. */
  readonly definitions: readonly Definition[];
  readonly reader: Reader;
}

/** Answers as many of the first queries as fit into one response. */
export async function tagSamples(source: Source, queries: readonly proto.TagQuery[]): Promise<TagSamples> {
  const { stream, scope, reader } = source;
  const definitions = new Map(source.definitions.map((each) => [globOfTemplate(each.template), each]));
  const endId = await endIdOf(stream);
  const samples: TagSample[] = [];
  const endMs = performance.now() + LIMITS.tagQueriesMs;
  let bytes = 0;
  for (const [at, { glob, tagName, start }] of queries.slice(0, LIMITS.tagQueries).entries()) {
    if (glob === '') throw invalidArgument(`queries[${at}].glob: must not be empty`);
    if (!/^[^:]+$/.test(tagName)) throw invalidArgument(`queries[${at}].tag_name: is empty or has a colon`);
    const definition = definitions.get(glob);
    const after = start?.value ?? definition?.tags.find(({ name }) => name === tagName)?.completeThrough;
    const request = {
      query: filterFor({ globs: [glob] }, scope, undefined).filter,
      tagName,
      afterCounter: after ? parseEventId(after, `queries[${at}].after`).counter : 0,
      withEnds: start === undefined,
      slices: reader,
    };
    if (reader.isDue) await reader.next();
    const sample = await reader.step(() => sampleTag(stream, request));
    samples.push({ definition, ...sample });
    for (const event of sample.events) bytes += sizeOf(event);
    if (bytes >= LIMITS.readResponseBytes || performance.now() > endMs) break;
  }
  return { samples, endId, incarnation: stream.group.incarnation };
}

function endIdOf(stream: Stream): Promise<string> {
  return retryIfOvertaken(stream.group, async () => {
    const { lastCounter } = stream.state;
    const last = stream.first.firstCounter <= lastCounter ? await stream.events.locate(lastCounter) : undefined;
    return last === undefined ? '' : formatEventId(last.id);
  });
}
