import { FlotillaError, invalidArgument, LIMITS } from '../../base/index.ts';
import type { proto } from '../../codecs/index.ts';
import { mayMatchTemplate, parseEventId } from '../../event/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import { type Definition, definitionsCommand, mergedDefinitions } from '../../state-machines/stream/index.ts';
import type { Stream } from '../../stream/index.ts';
import { isPermitted, type Scope } from '../context/authorize.ts';
import type { Call, CallContext, Dispatcher, StreamContext } from '../context/dispatcher.ts';
import { findStream, requireIncarnation, type Streams } from '../context/streams.ts';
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
  { caller, scope, signal = new AbortController().signal }: CallContext,
  request: proto.SampleTagsRequest,
): Promise<TagSamples> {
  const stream = await findStream(streams, request.stream);
  requireIncarnation(stream, request.incarnation);
  // A search in the background is repeated soon, and should not wake an idle stream.
  if (!request.recordedOnly) await stream.group.confirmReadIndex();
  const reader = new Reader(readResources, signal);
  reader.maxWaitMs = LIMITS.indexRetriedWaitMs;
  await stream.index.admit({ patience: 'forward', maxWaitMs: reader.maxWaitMs, signal });
  const mayAppend = isPermitted(caller, 'append', request.stream);
  return await tagSamples({ stream, scope, reader, mayAppend }, request);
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
  // A program that does not define these kinds has skipped their events so far, and must load its aggregates again.
  const gaining = stream.tags.watches.recorded.gainingTagsIn(merged());
  await stream.tagger.reviseIfStored(gaining);
  await stream.group.execute(definitionsCommand(stream.group.self, definitions));
  // This covers the loads since the first call. It cannot replace that call, because a retry would skip it.
  await stream.tagger.reviseIfStored(gaining);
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
  for (const { name, revision, version = 1 } of tags) {
    demand(Number.isSafeInteger(version) && version >= 1, '.tags: a version must not be negative');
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
