import { FlotillaError, invalidArgument, LIMITS } from '../../base/index.ts';
import type { proto } from '../../codecs/index.ts';
import { globOfTemplate, mayMatchTemplate, parseEventId } from '../../event/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import { type Definition, definitionsCommand, mergedDefinitions } from '../../state-machines/stream/index.ts';
import type { Stream } from '../../stream/index.ts';
import type { Scope } from '../context/authorize.ts';
import type { Call, CallContext, Dispatcher, StreamContext } from '../context/dispatcher.ts';
import { findStream, requireIncarnation, type Streams } from '../context/streams.ts';
import { catchUpWithLeader } from '../read/read-position.ts';
import { Reader, type ReadResources } from '../read/read-resources.ts';
import { type TagSamples, tagSamples } from './tag-samples.ts';

interface RecordRequest {
  readonly stream: string;
  readonly incarnation: string;
  readonly definitions: readonly Definition[];
}

/** Stores the event definitions of an application's releases. */
export class DefinitionUseCases {
  readonly list: Call<{ readonly stream: string }, Definition[]>;
  readonly record: Call<RecordRequest, void>;
  readonly sampleTags: Call<proto.SampleTagsRequest, TagSamples>;

  constructor(streams: Streams, dispatcher: Dispatcher, readResources: ReadResources) {
    this.record = dispatcher.register(OPERATIONS.recordDefinitions, record);
    this.list = dispatcher.register(OPERATIONS.listDefinitions, async ({ scope }, request) => {
      const stream = await findStream(streams, request.stream);
      await stream.group.confirmReadIndex();
      return visibleDefinitions(stream, scope);
    });
    this.sampleTags = dispatcher.register(OPERATIONS.sampleTags, (context, request) =>
      readResources.admit(() => sampleTags(streams, readResources, context, request)),
    );
  }
}

async function sampleTags(
  streams: Streams,
  readResources: ReadResources,
  { scope, signal = new AbortController().signal }: CallContext,
  request: proto.SampleTagsRequest,
): Promise<TagSamples> {
  const stream = await findStream(streams, request.stream);
  requireIncarnation(stream, request.incarnation);
  // A replaced leader could miss the events that lack a tag. A later check accepts that, because it precedes no append
  // that the new leader does not check, unless events rightly lack the tag.
  await (mayRefuseCommand(stream, request.queries) ? stream.group.confirmReadIndex() : catchUpWithLeader(stream));
  const reader = new Reader(readResources, signal);
  reader.maxWaitMs = LIMITS.indexRetriedWaitMs;
  await stream.index.admit({ patience: 'forward', maxWaitMs: reader.maxWaitMs, signal });
  return await tagSamples({ stream, scope, reader, definitions: visibleDefinitions(stream, scope) }, request.queries);
}

/** Whether it is a client's first check, or one for a tag that no migration has added to a recorded definition. */
function mayRefuseCommand({ state }: Stream, queries: readonly proto.TagQuery[]): boolean {
  const recorded = new Map(state.definitions.map(({ template, tags }) => [globOfTemplate(template), tags]));
  return queries
    .slice(0, LIMITS.tagQueries)
    .some(
      ({ glob, tagName, start }) =>
        start === undefined || recorded.get(glob)?.every(({ name, pending }) => name !== tagName || pending),
    );
}

function visibleDefinitions({ state: { definitions } }: Stream, scope: Scope | undefined): Definition[] {
  if (scope === undefined) return [...definitions];
  return definitions
    .filter(({ template }) => scope.globs.some((glob) => mayMatchTemplate(glob, template)))
    .map(withoutEventIds);
}

/** These ids would reveal the kind of an event outside the caller's namespaces. */
function withoutEventIds(definition: Definition): Definition {
  const tags = definition.tags.map((tag) => ({ ...tag, addedThrough: tag.addedThrough && definition.checkedThrough }));
  return { ...definition, tags, sampleIds: [], invalidIds: [] };
}

async function record({ stream }: StreamContext, { incarnation, definitions }: RecordRequest): Promise<void> {
  requireIncarnation(stream, incarnation);
  for (const [at, each] of definitions.entries()) check(each, `definitions[${at}]`, stream.state.nextCounter);
  const merged = (): readonly Definition[] => {
    const result = mergedDefinitions(stream.state.definitions, definitions);
    if (result !== undefined) return result;
    throw new FlotillaError(
      'LIMIT_REACHED',
      `the stream's definitions would exceed ${LIMITS.definitionsBytes} bytes; move some events to another stream`,
    );
  };
  if (JSON.stringify(merged()) === JSON.stringify(stream.state.definitions)) return;
  await stream.group.execute(definitionsCommand(stream.group.self, definitions));
  // The state machine ignores the record if a concurrent one has taken the space.
  merged();
}

function check(definition: Definition, field: string, nextCounter: number): void {
  const { template, version, compatibleSince, tags, fingerprints, sampleIds, invalidIds } = definition;
  const demand = (isMet: boolean, problem: string): void => {
    if (!isMet) throw invalidArgument(`${field}${problem}`);
  };
  demand(template !== '', '.template: must not be empty');
  demand(Number.isSafeInteger(version) && version >= 1, '.version: must be a positive integer');
  demand(compatibleSince >= 1 && compatibleSince <= version, '.compatible_since: must be from 1 to the version');
  demand(fingerprints.length === 1, '.fingerprints: must have exactly one entry');
  demand(tags.length <= LIMITS.definitionTags, `.tags: must have at most ${LIMITS.definitionTags} entries`);
  for (const { name, revision } of tags) {
    demand(/^[^:]+$/.test(name), '.tags: a name is empty or has a colon');
    demand(Number.isSafeInteger(revision) && revision >= 0, '.tags: a revision must not be negative');
  }
  const samples = Math.max(sampleIds.length, invalidIds.length);
  demand(samples <= LIMITS.definitionSamples, `: a list has more than ${LIMITS.definitionSamples} ids`);
  const positions = [definition.checkedThrough, ...tags.flatMap((tag) => [tag.completeThrough, tag.addedThrough])];
  for (const id of [...positions.filter((each) => each !== ''), ...sampleIds, ...invalidIds]) {
    demand(/^\d{25}$/.test(id), ': an id must have 25 digits');
    demand(parseEventId(id, field).counter < nextCounter, `: the id ${id} is after the end of the stream`);
  }
}
