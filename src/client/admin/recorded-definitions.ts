import { proto } from '../../codecs/index.ts';
import { globOfTemplate } from '../../event/index.ts';
import { callWithRetry } from '../connection/call-with-retry.ts';
import type { ClientContext } from '../connection/client-context.ts';
import { type CallOptions, signalOf } from '../connection/signals.ts';

/** A tag that a recorded definition derives. */
export interface RecordedTag {
  readonly name: string;
  /** The id up to which `migrate()` has given the tag to all valid events that derive it. Empty if there is none. */
  readonly completeThrough: string;
  /** The definition was first recorded without the tag, and `migrate()` has not finished adding it. */
  readonly pending: boolean;
  /** Only earlier releases derive the tag. */
  readonly removed: boolean;
}

/** The newest definition of one kind of event that `migrate()` has recorded. */
export interface RecordedDefinition {
  readonly template: string;
  readonly version: number;
  readonly compatibleSince: number;
  /** The default type of new events, or empty. */
  readonly type: string;
  /** A prefix of the template, a tag prefix such as `order:`, or empty if each namespace is ordered separately. */
  readonly orderBy: string;
  readonly tags: readonly RecordedTag[];
}

export async function definitionsOf(context: ClientContext, options: CallOptions): Promise<RecordedDefinition[]> {
  const definitions = await list(context, signalOf(options));
  return definitions.map(({ template, version, compatibleSince, type, orderBy, tags }) => ({
    template,
    version,
    compatibleSince,
    type,
    orderBy,
    tags: tags.map(({ name, completeThrough, pending, removed }) => ({ name, completeThrough, pending, removed })),
  }));
}

/** @internal */
export async function definitionsByGlob(
  context: ClientContext,
  signal?: AbortSignal,
): Promise<ReadonlyMap<string, proto.Definition>> {
  return new Map((await list(context, signal)).map((each) => [globOfTemplate(each.template), each]));
}

async function list(context: ClientContext, signal: AbortSignal | undefined): Promise<proto.Definition[]> {
  const request = { stream: context.stream };
  const response = await callWithRetry(context, proto.DefinitionServiceDefinition, 'listDefinitions', request, {
    signal,
  });
  return response.definitions;
}
