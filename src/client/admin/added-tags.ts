import { LIMITS } from '../../base/index.ts';
import { proto } from '../../codecs/index.ts';
import { checkTags } from '../../event/index.ts';
import { callWithRetry } from '../connection/call-with-retry.ts';
import type { ClientContext } from '../connection/client-context.ts';
import { type CallOptions, signalOf } from '../connection/signals.ts';

export interface TagAddition {
  readonly id: string;
  readonly tags: readonly string[];
}

/**
 * Adds tags to stored events, in as many requests as needed. `tagged` counts the events that gained a tag, except in an
 * attempt whose response was lost. `missing` counts those that were erased or have expired.
 */
export async function addTags(
  context: ClientContext,
  additions: readonly TagAddition[],
  options: CallOptions = {},
): Promise<{ tagged: number; missing: number }> {
  const call = { signal: signalOf(options) };
  const counts = { tagged: 0, missing: 0 };
  // Encoding would silently replace a lone surrogate.
  for (const { id, tags } of additions) checkTags(tags, `event ${id}: tags`);
  for (const events of pagesOf(additions)) {
    const request = { stream: context.stream, incarnation: context.incarnation.first, events };
    const { tagged, missing } = await callWithRetry(context, proto.TagServiceDefinition, 'addTags', request, call);
    counts.tagged += tagged;
    counts.missing += missing;
  }
  return counts;
}

function* pagesOf(additions: readonly TagAddition[]): Generator<proto.TagAddition[], void, undefined> {
  const page: proto.TagAddition[] = [];
  let tagLength = 0;
  for (const { id, tags } of additions) {
    for (const { length } of tags) tagLength += length + 1;
    if (page.push({ id, tags: [...tags] }) < LIMITS.linkEvents && tagLength < LIMITS.linkTagLength) continue;
    yield page.splice(0);
    tagLength = 0;
  }
  if (page.length > 0) yield page;
}
