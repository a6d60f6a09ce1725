import { actorId, counter, FlotillaError, finish, invalidArgument } from '../../base/index.ts';
import { compileStoredFilter, type Filter, proto } from '../../codecs/index.ts';
import { dueMsOf, encodeSchedule, type NewEvent } from '../../event/index.ts';
import { callWithRetry } from '../connection/call-with-retry.ts';
import type { ClientContext } from '../connection/client-context.ts';
import type { CallOptions } from '../connection/signals.ts';
import type { ImportReceiver } from './import-types.ts';

interface Candidate extends ImportReceiver {
  readonly filter: Filter;
}

/** Filters never use the id. */
const NO_ID = { counter: counter(1), actor: actorId(1) };

/** Finds the consumer groups and webhooks that would receive events if they were appended. */
export class Receivers {
  private readonly candidates: Set<Candidate>;

  private constructor(candidates: readonly Candidate[]) {
    this.candidates = new Set(candidates);
  }

  /** `listed` counts all receivers, and so reveals those that the caller may not list. */
  static async list(context: ClientContext, call: CallOptions, listed?: proto.ListImportsResponse): Promise<Receivers> {
    if (listed?.receiverCount === 0) return new Receivers([]);
    const receivers = listed?.outlook?.receivers ?? (await listEach(context, call));
    const candidates = receivers
      .toSorted((left, right) => Number(left.isWebhook) - Number(right.isWebhook))
      .map(({ isWebhook, name, filter }) => candidate(isWebhook ? 'webhook' : 'group', name, filter));
    if (candidates.length < (listed?.receiverCount ?? 0)) candidates.push(candidate('hidden', '', undefined));
    return new Receivers(candidates);
  }

  /** Returns each receiver only once. Events that are scheduled for the future are not history, and do not count. */
  take(events: readonly NewEvent[]): ImportReceiver[] {
    const nowMs = Date.now();
    const found = [...this.candidates].filter(({ filter }) => events.some((event) => receives(filter, event, nowMs)));
    for (const each of found) this.candidates.delete(each);
    return found.map(({ kind, name }) => ({ kind, name }));
  }
}

/** For a dry run whose caller may not append. */
async function listEach(context: ClientContext, call: CallOptions): Promise<proto.ImportReceiver[]> {
  const request = { stream: context.stream, limit: 0, after: '' };
  const [listedGroups, listedWebhooks] = await Promise.all([
    callWithRetry(context, proto.GroupServiceDefinition, 'listGroups', request, call).catch(unlessDenied),
    callWithRetry(context, proto.WebhookServiceDefinition, 'listWebhooks', request, call).catch(unlessDenied),
  ]);
  const webhooks = listedWebhooks?.webhooks ?? [];
  // Each webhook is also listed as a consumer group.
  const groups = listedGroups?.groups.filter(({ name }) => !webhooks.some((each) => each.name === name)) ?? [];
  return [
    ...groups.map(({ name, settings }) => ({ name, isWebhook: false, filter: settings?.filter })),
    ...webhooks.map(({ name, settings }) => ({ name, isWebhook: true, filter: settings?.filter })),
  ];
}

function candidate(kind: Candidate['kind'], name: string, filter: proto.Filter | undefined): Candidate {
  return { kind, name, filter: compileStoredFilter(filter ?? {}) };
}

function unlessDenied(error: unknown): undefined {
  if (error instanceof FlotillaError && error.code === 'PERMISSION_DENIED') return undefined;
  throw error;
}

function receives({ namespaces, condition }: Filter, event: NewEvent, timestampMs: number): boolean {
  if (!namespaces.matches(event.namespace) || dueMsOf(encodeSchedule(event), timestampMs) > timestampMs) return false;
  if (condition === undefined) return true;
  const { parentId, type, contentType, metadata } = event;
  return finish(condition({ id: NO_ID, timestampMs, parentId, type, contentType, metadata, ...event }));
}

export function unacceptedReceivers(importName: string, receivers: readonly ImportReceiver[]): FlotillaError {
  const names = receivers.map(({ kind, name }) => {
    if (kind === 'hidden') return 'any matching consumer group or webhook that this account may not list';
    return `${kind === 'group' ? 'consumer group' : kind} "${name}"`;
  });
  return invalidArgument(
    `onReceivers: the events of import "${importName}" would be delivered to ${names.join(', ')}; if that ` +
      'is intended, or the handlers skip imported events, pass onReceivers: () => true. Otherwise, create new ' +
      "receivers after the import with start: 'end'",
  );
}
