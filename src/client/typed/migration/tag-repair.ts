/** Lists the stored events that lack a derived tag, and adds it (ADR 45). */
import { FlotillaError, LIMITS } from '../../../base/index.ts';
import { eventFromProto, proto } from '../../../codecs/index.ts';
import type { DerivedTag } from '../../../event/index.ts';
import { callWithRetry } from '../../connection/call-with-retry.ts';
import type { ClientContext } from '../../connection/client-context.ts';
import { UNREADABLE_ADVICE } from '../../options/wrong-event.ts';
import { type Event, plainEvent } from '../../read/event.ts';
import type { EventKind } from '../event-kind.ts';
import { derive, rawTagsOf } from './stored-events.ts';

/** One tag name of one kind of event. */
export interface KindTag {
  readonly kind: EventKind;
  readonly name: string;
}

/** An event that lacks tags which the caller could not add. */
export interface Gap {
  /** Without its data. */
  readonly event: Pick<Event, 'id' | 'counter' | 'namespace' | 'type' | 'tags'>;
  /** Undefined if this release cannot tell. */
  readonly missing: readonly string[] | undefined;
  readonly remedy: string;
}

export interface RepairOutcome {
  readonly gaps: readonly Gap[];
  /** The stream's last event when the search began. */
  readonly endId: string;
  /** See `SampleTagsResponse`. */
  readonly linkIndex: number;
  /** Whether links were added, which may be later than `linkIndex`. */
  readonly hasLinked: boolean;
}

export interface RepairTerms {
  readonly after: string;
  readonly signal: AbortSignal | undefined;
  readonly delayMs?: number | undefined;
  /** Leaves a new tag to `migrate()`. */
  readonly recordedOnly?: boolean;
}

export function derivedTagOf({ kind, name }: KindTag, checkedCounter = 0, linkIndex = 0): DerivedTag {
  return { name, template: kind.template.glob, version: kind.tagsVersion, checkedCounter, linkIndex };
}

/** Returns a page of events for each of the first tags, at least one. */
export async function listUntagged(
  context: ClientContext,
  tags: readonly KindTag[],
  { after, signal, recordedOnly = false }: RepairTerms,
): Promise<proto.SampleTagsResponse> {
  const start = { $case: 'after', value: after } as const;
  const queries = tags.map(({ kind, name }) => {
    return { glob: kind.template.glob, tagName: name, version: kind.tagsVersion, start };
  });
  const request = { stream: context.stream, incarnation: context.incarnation.first, queries, recordedOnly };
  const response = await callWithRetry(context, proto.DefinitionServiceDefinition, 'sampleTags', request, { signal });
  context.incarnation.observe(response.incarnation);
  return response;
}

/** Repairs all events up to the current end of the stream, as far as the caller can. */
export async function repairTag(context: ClientContext, tag: KindTag, terms: RepairTerms): Promise<RepairOutcome> {
  const gaps: Gap[] = [];
  let { after } = terms;
  let endId: string | undefined;
  let linkIndex = 0;
  let hasLinked = false;
  for (let hasMore = true; hasMore;) {
    const response = await listUntagged(context, [tag], { ...terms, after });
    const [sample] = response.samples;
    endId ??= response.endId;
    linkIndex = Math.max(linkIndex, response.linkIndex);
    const listed = sample?.events.map((event) => plainEvent(eventFromProto(event))) ?? [];
    const page = new RepairPage(context, tag);
    for (const event of listed) page.add(event, sample?.mayRepair === true);
    hasLinked = (await page.send(terms)) || hasLinked;
    gaps.push(...page.gaps);
    if (gaps.length > LIMITS.unrepairedEvents) throw refusalOf(tag, gaps[0] as Gap);
    after = listed.at(-1)?.id ?? endId;
    hasMore = sample?.hasMore === true && after < endId;
  }
  return { gaps, endId: endId ?? '', linkIndex, hasLinked };
}

export function refusalOf({ kind, name }: KindTag, { event, remedy }: Gap): FlotillaError {
  return new FlotillaError(
    'MIGRATION_NEEDED',
    `stored ${kind.template.text} events, such as ${event.id}, lack the tag "${name}" that their definition derives, ` +
      `so selecting by tags misses them; ${remedy}`,
  );
}

const NOT_ALLOWED = 'run migrate(). Once that has recorded the tag, a typed client that may append there adds it too';

class RepairPage {
  readonly gaps: Gap[] = [];
  private readonly context: ClientContext;
  private readonly tag: KindTag;
  private readonly repairs = new Map<string, { readonly event: Event; readonly repair: proto.TagRepair }>();

  constructor(context: ClientContext, tag: KindTag) {
    this.context = context;
    this.tag = tag;
  }

  add(event: Event, mayRepair: boolean): void {
    const { kind, name } = this.tag;
    const { id, tags } = event;
    const derived = derive(kind, event);
    if (derived.kind === 'newer') this.leave(event, undefined, 'run migrate() in the release that can read them');
    else if (derived.kind !== 'valid') {
      // An invalid event stays unmarked, because a corrected definition may derive other tags.
      const remedy = `the event is invalid (${derived.cause}); ${UNREADABLE_ADVICE}`;
      this.leave(event, rawTagsOf(kind, event, new Set([name, ...kind.knownTags])).tags, remedy);
    } else if (tags.length + derived.missing.length >= LIMITS.tags)
      this.leave(event, derived.missing, `run migrate(), because the event is at the limit of ${LIMITS.tags} tags`);
    else if (!mayRepair) this.leave(event, derived.missing, NOT_ALLOWED);
    else {
      const mark = kind.markOf([...tags, ...derived.missing]) ?? '';
      this.repairs.set(id, { event, repair: { id, tags: derived.missing, mark } });
    }
  }

  /** Returns whether any event was repaired. */
  async send({ signal, delayMs = 0 }: RepairTerms): Promise<boolean> {
    const { context, repairs } = this;
    if (repairs.size === 0) return false;
    const events = [...repairs.values()].map(({ repair }) => repair);
    const { stream, incarnation } = context;
    const request = { stream, incarnation: incarnation.first, events, tag: derivedTagOf(this.tag), delayMs };
    const { deniedIds } = await callWithRetry(context, proto.TagServiceDefinition, 'repairTags', request, { signal });
    for (const { event, repair } of deniedIds.flatMap((id) => repairs.get(id) ?? []))
      this.leave(event, repair.tags, NOT_ALLOWED);
    return deniedIds.length < repairs.size;
  }

  private leave({ id, counter, namespace, type, tags }: Event, missing: Gap['missing'], remedy: string): void {
    if (missing?.length !== 0) this.gaps.push({ event: { id, counter, namespace, type, tags }, missing, remedy });
  }
}
