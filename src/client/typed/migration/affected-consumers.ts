import { FlotillaError } from '../../../base/index.ts';
import { proto } from '../../../codecs/index.ts';
import { mayMatchTemplate } from '../../../event/index.ts';
import { callWithRetry } from '../../connection/call-with-retry.ts';
import type { ClientContext } from '../../connection/client-context.ts';
import type { Event } from '../../read/event.ts';
import type { FilterInfo, FilterOptions } from '../../read/filter-options.ts';
import type { UntypedClient } from '../untyped-client.ts';
import type { KindSurvey } from './kind-survey.ts';
import type { MigrationProblem } from './migration-report.ts';
import { gainsOf } from './tag-selection.ts';

type Consumer = FilterInfo & {
  readonly name: string;
  readonly checkpoint?: string | undefined;
  readonly instance?: unknown;
  readonly priorities?: readonly FilterOptions[] | undefined;
};

async function consumersOf(client: UntypedClient, signal?: AbortSignal): Promise<Record<string, readonly Consumer[]>> {
  return {
    'consumer group': await client.groups({ signal }).catch(noneIfDenied),
    projection: await client.projections({ signal }).catch(noneIfDenied),
    channel: await client.channels({ signal }).catch(noneIfDenied),
    webhook: await client.webhooks({ signal }).catch(noneIfDenied),
  };
}

/** Returns a function that names the consumers that select an event only by added tags, and may have passed it. */
export async function skippingConsumers(
  client: UntypedClient,
  context: ClientContext,
  signal: AbortSignal | undefined,
): Promise<(event: Event, added: readonly string[], isAwaited: boolean) => string[]> {
  const byTags = Object.entries(await consumersOf(client, signal)).flatMap(([what, list]) =>
    list
      .filter(({ tags, anyOf }) => what !== 'channel' && (tags ?? anyOf) !== undefined)
      .map((consumer) => ({ what, consumer, gains: gainsOf(consumer), start: 0, position: 0 })),
  );
  for (const each of byTags)
    if (each.what !== 'projection')
      Object.assign(each, await placeOf(context, each.what, each.consumer.name, signal).catch(undefinedIfHidden));
  const isAhead = (
    { what, consumer, position }: (typeof byTags)[number],
    event: Event,
    isAwaited: boolean,
  ): boolean => {
    const { checkpoint = '', instance } = consumer;
    // A running consumer may be ahead of its stored position, unless it waits at the event.
    return what === 'projection'
      ? (isAwaited || !instance) && event.id > checkpoint
      : isAwaited && (event.counter > position || event.deliverAt !== undefined);
  };
  return (event, added, isAwaited) =>
    byTags
      // A consumer that started after an event does not want it, unless it is scheduled.
      .filter(({ start }) => event.counter > start || event.deliverAt !== undefined)
      .filter((each) => !isAhead(each, event, isAwaited) && each.gains(event, added))
      .map(({ what, consumer }) => `the ${what} "${consumer.name}"`);
}

/** The counters after which a consumer group or webhook started, and up to which it has settled all events. */
async function placeOf(
  context: ClientContext,
  what: string,
  name: string,
  signal?: AbortSignal,
): Promise<{ start: number; position: number }> {
  const request = { stream: context.stream, name };
  const found =
    what === 'webhook'
      ? (await callWithRetry(context, proto.WebhookServiceDefinition, 'getWebhook', request, { signal })).webhook
      : await callWithRetry(context, proto.GroupServiceDefinition, 'getGroup', request, { signal });
  return { start: found?.group?.startCounter ?? 0, position: found?.group?.positionCounter ?? 0 };
}

/** Finds the stored filters that would stop receiving a kind of event because its type changes. */
export async function typeProblems(
  client: UntypedClient,
  surveys: readonly KindSurvey[],
  signal: AbortSignal | undefined,
): Promise<MigrationProblem[]> {
  const changes = surveys.flatMap(({ standing, recorded, description: { template, type } }) =>
    standing === 'new' && recorded?.type && recorded.type !== type ? [{ template, from: recorded.type, to: type }] : [],
  );
  if (changes.length === 0) return [];
  const lists = await consumersOf(client, signal);
  return changes.flatMap(({ template, from, to }) => {
    const loses = ({ glob = [], types: own = [], anyOf = [] }: FilterOptions): boolean => {
      const globs = [glob].flat();
      const types = [own, ...anyOf.map((item) => item.types ?? [])].flat();
      const mayMatch = globs.length === 0 || globs.some((each) => mayMatchTemplate(each, template));
      return mayMatch && types.includes(from) && !types.includes(to);
    };
    const names = Object.entries(lists).flatMap(([what, list]) =>
      list.flatMap(({ name, glob, type, anyOf, priorities = [] }) => {
        if (loses({ glob, types: type, anyOf })) return [`the ${what} "${name}"`];
        const isSelected = glob.length === 0 || glob.some((each) => mayMatchTemplate(each, template));
        return isSelected && priorities.some(loses) ? [`a priority of the ${what} "${name}"`] : [];
      }),
    );
    const message =
      `${template}: new events would no longer have the type "${from}", and so would not reach ${names.join(', ')}; ` +
      'keep the type, or add the new one to each filter first';
    return names.length === 0 ? [] : [{ code: 'TYPE_IN_USE', template, message }];
  });
}

/** A dry run needs only `read`, which does not allow listing webhooks. */
function noneIfDenied(error: unknown): [] {
  if (error instanceof FlotillaError && error.code === 'PERMISSION_DENIED') return [];
  throw error;
}

function undefinedIfHidden(error: unknown): undefined {
  if (error instanceof FlotillaError && ['PERMISSION_DENIED', 'NOT_FOUND'].includes(error.code)) return;
  throw error;
}
