import { isDeepStrictEqual } from 'node:util';
import { FlotillaError } from '../../base/index.ts';
import { TRACE_CONTEXT } from '../../codecs/index.ts';
import {
  COMPATIBLE_KEY,
  dueMsOf,
  encodeSchedule,
  formatEventId,
  givenOccurrenceOf,
  type NewEvent,
  VERSION_KEY,
} from '../../event/index.ts';
import type { ClientContext } from '../connection/client-context.ts';
import type { Metadata } from '../options/metadata.ts';
import { nameOf } from '../options/tag-terms.ts';
import { type AppendOptions, DERIVED_TAGS } from '../produce/append-options.ts';
import type { FormAppend } from '../produce/event-form.ts';
import { type EventInput, toNewEvents } from '../produce/event-input.ts';
import { findReceipt } from '../produce/find-receipt.ts';
import type { Receipt } from '../produce/receipt.ts';
import { eventsOfReceipt } from '../produce/receipt-events.ts';
import { TagGuard } from '../produce/tag-guard.ts';
import type { Event } from '../read/event.ts';
import { checkConditions } from './condition-checks.ts';
import type { EventCatalog } from './event-catalog.ts';
import type { TagCoverage } from './migration/tag-coverage.ts';

/**
 * Encodes and appends typed events. The stream compares a retry with the stored bytes, which depend on the definitions
 * of the release that sent them, and on generated defaults. If it reports a difference, this function compares
 * what the callers passed.
 */
export async function appendTyped(
  context: ClientContext,
  catalog: EventCatalog,
  coverage: TagCoverage,
  { events, options: given, parent, isOrdered, send }: FormAppend<unknown>,
  defaults: Metadata | undefined,
): Promise<Receipt> {
  const inputs = catalog.encode(events as readonly EventInput[], defaults);
  const options = catalog.plainTerms(given as AppendOptions | undefined);
  if (options) checkConditions(catalog, options, inputs);
  try {
    const check = options?.expectNone ? coverage.checkOf(catalog, options.expectNone, options) : undefined;
    if (check === undefined || isOrdered)
      return await coverage.sendAfter(check?.run(options?.signal), () => send(inputs, options));
    const guard = new TagGuard([check], options?.signal);
    const sendWith = (tags: unknown): Promise<Receipt> =>
      send(inputs, Object.assign({ [DERIVED_TAGS]: tags }, options));
    return await coverage.sendAfter(guard.begin(), () => guard.send(sendWith));
  } catch (error) {
    const mayBeRetry =
      error instanceof FlotillaError &&
      (error.reason === 'IDEMPOTENCY_KEY_REUSED' || error.code === 'MIGRATION_NEEDED');
    if (!mayBeRetry || options?.idempotencyKey === undefined) throw error;
    const receipt = await findReceipt(context, options.idempotencyKey, options.signal);
    if (receipt?.count !== inputs.length) throw error;
    const stored = await eventsOfReceipt(context, receipt, options.signal);
    if (stored === undefined) throw error;
    for (const [at, sent] of toNewEvents(inputs).entries()) {
      const hasDefaultParent = parent !== undefined && sent.parentId === undefined;
      const hasSameParent =
        hasDefaultParent || (sent.parentId && formatEventId(sent.parentId)) === stored[at]?.parentId;
      const request = { input: events[at] as EventInput, sent };
      if (!hasSameParent || !(await isSameRequest(catalog, request, stored[at], defaults))) throw error;
    }
    return receipt;
  }
}

async function isSameRequest(
  catalog: EventCatalog,
  { input, sent }: { readonly input: EventInput; readonly sent: NewEvent },
  stored: Event | undefined,
  defaults?: Metadata,
): Promise<boolean> {
  const kind = catalog.kindAt(sent.namespace);
  if (kind === undefined || stored?.namespace !== sent.namespace) return false;
  const { tags = [] } = sent;
  const derived = kind.derivedTagsOf(sent) ?? [];
  const kept = new Map([...stored.metadata].filter(([key]) => !defaults?.has(key) || sent.metadata?.has(key)));
  return (
    (await kind.hasSameContent(input, sent, stored)) &&
    tags.every((tag) => derived.includes(tag) || stored.tags.includes(tag)) &&
    // The other release may derive any tag that has a name.
    stored.tags.every((tag) => tags.includes(tag) || nameOf(tag) !== undefined) &&
    isDeepStrictEqual(ownMetadata(sent.metadata), ownMetadata(kept)) &&
    givenOccurrenceOf(sent) === stored.givenOccurrenceMs() &&
    (dueMsOf(encodeSchedule(sent), stored.timestampMs) || undefined) === stored.deliverAt?.getTime()
  );
}

function ownMetadata(metadata: Metadata | undefined): Metadata {
  const isOwn = (key: string): boolean => key !== VERSION_KEY && key !== COMPATIBLE_KEY && !TRACE_CONTEXT.has(key);
  return new Map([...(metadata ?? [])].filter(([key]) => isOwn(key)));
}
