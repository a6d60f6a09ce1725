import { FlotillaError, invalidArgument } from '../../base/index.ts';
import { eventFromProto, proto } from '../../codecs/index.ts';
import { requireValue } from '../../event/index.ts';
import { callWithRetry } from '../connection/call-with-retry.ts';
import type { ClientContext } from '../connection/client-context.ts';
import { plainResponses, type Responses } from '../connection/plain-calls.ts';
import type { ReadAttempt } from '../connection/read-transports.ts';
import { type ResumableRead, resumableRead } from '../connection/resumable-read.ts';
import { optionsCheck } from '../options/option-check.ts';
import { countOf } from '../read/bounds.ts';
import { type Event, plainEvent } from '../read/event.ts';
import { filterOf } from '../read/filter-options.ts';

const GROUP = proto.GroupServiceDefinition;

/** Selects parked events. By default, all are selected. */
export interface ParkedOptions {
  /** One or more globs, matched against the events' original namespaces. */
  readonly glob?: string | readonly string[] | undefined;
  /** The maximum number of results. Omit it for no limit. A replay or drop refuses 0. */
  readonly limit?: number | undefined;
  /** Aborts the call with CANCELLED. */
  readonly signal?: AbortSignal | undefined;
}

export interface UnparkOptions extends ParkedOptions {
  /** Only count the matching events. */
  readonly dryRun?: boolean | undefined;
}

const checkParkedOptions = optionsCheck<ParkedOptions>(
  { glob: 'any', limit: 'any', signal: 'signal' },
  { echoed: ['dryRun'] },
);

/** A caller that passes one of these means to narrow the call, even if the value is missing. */
const UNSUPPORTED_TERM = /^(?:(?:copy|event)?ids?|events?|reason|before|olderThan.*)$/i;

const checkUnparkOptions = optionsCheck<UnparkOptions>({
  glob: 'any',
  limit: 'any',
  dryRun: 'boolean',
  signal: 'signal',
});

/** An event that a consumer group failed to process. */
export interface ParkedEvent {
  /** The original event. */
  readonly event: Event;
  /** The number of failed attempts. */
  readonly attempts: number;
  readonly reason: string;
  readonly parkedAt: Date;
  /** The id of its copy under `/$parked/GROUP`. */
  readonly copyId: string;
}

export async function* parkedEvents(
  context: ClientContext,
  group: string,
  options: ParkedOptions,
): AsyncGenerator<ParkedEvent, void, undefined> {
  for await (const events of resumableRead(context, () => new ParkedRead(context, group, options)))
    for (const { event, attempts, reason, copyId, parkedMs } of events) {
      if (event === undefined) throw new FlotillaError('INTERNAL', 'the node responded without an event');
      const parkedAt = new Date(parkedMs);
      yield { event: plainEvent(eventFromProto(event)), attempts, reason, parkedAt, copyId };
    }
}

/** Replays or drops parked events. Resolves with the number of events selected. */
export async function unpark(
  context: ClientContext,
  group: string,
  method: 'replayParked' | 'dropParked',
  options: UnparkOptions,
): Promise<number> {
  checkUnparkOptions(options, 'options', context.stream);
  for (const [key, value] of Object.entries(options)) if (UNSUPPORTED_TERM.test(key)) requireValue(value, key);
  if (options.limit === 0)
    throw invalidArgument('limit: must be at least 1; omit the key to select all matching parked events');
  const { dryRun = false, signal } = options;
  const request = { stream: context.stream, group, ...selectionOf(options), dryRun };
  return (await callWithRetry(context, GROUP, method, request, { isRead: dryRun, signal })).count;
}

/** Lists parked events. After a failover, it resumes after the last event received. */
class ParkedRead implements ResumableRead<proto.ListParkedResponse, readonly proto.ParkedEvent[]> {
  readonly signal: AbortSignal | undefined;
  complete = false;
  private rest: proto.ListParkedRequest;

  constructor(context: ClientContext, group: string, options: ParkedOptions) {
    const { stream } = context;
    checkParkedOptions(options, 'options', stream);
    this.signal = options.signal;
    this.rest = { stream, group, ...selectionOf(options), afterCopyId: '', afterPosition: 0 };
  }

  open(attempt: ReadAttempt): Responses<proto.ListParkedResponse> {
    return plainResponses(attempt, GROUP, 'listParked', this.request());
  }

  request(): proto.ListParkedRequest {
    return this.rest;
  }

  take({ events }: proto.ListParkedResponse): readonly proto.ParkedEvent[] {
    const { afterCopyId, afterPosition, limit } = this.rest;
    this.rest = {
      ...this.rest,
      afterCopyId: events.at(-1)?.copyId ?? afterCopyId,
      afterPosition: events.at(-1)?.position ?? afterPosition,
      limit: Math.max(0, limit - events.length),
    };
    this.complete = limit > 0 && this.rest.limit === 0;
    return events;
  }

  ended(): void {
    this.complete = true;
  }
}

function selectionOf(options: ParkedOptions): Pick<proto.ListParkedRequest, 'globs' | 'limit'> {
  return { globs: filterOf(options).globs, limit: countOf(options.limit, 'limit') };
}
