import { FlotillaError } from '../../base/index.js';
import { eventFromProto, proto } from '../../codecs/index.js';
import { checkRestriction, orSingle, requireValue } from '../../event/index.js';
import { callWithRetry } from '../connection/call-with-retry.js';
import type { ClientContext } from '../connection/client-context.js';
import { plainResponses, type Responses } from '../connection/plain-calls.js';
import type { ReadAttempt } from '../connection/read-transports.js';
import { type ResumableRead, resumableRead } from '../connection/resumable-read.js';
import { optionsCheck } from '../options/option-check.js';
import { warnOnce } from '../options/warnings.js';
import { countOf } from '../read/bounds.js';
import { type Event, plainEvent } from '../read/event.js';
import { filterOf, WITHOUT_SUBTREE } from '../read/filter-options.js';

const GROUP = proto.GroupServiceDefinition;

/** Selects parked events. By default, all are selected. */
export interface ParkedOptions {
  /** One or more globs, matched against the events' original namespaces. */
  readonly glob?: string | readonly string[] | undefined;
  /** The maximum number of results. Omit it for no limit. 0 means the same, but a replay or drop then warns. */
  readonly limit?: number | undefined;
  /** Aborts the call with CANCELLED. */
  readonly signal?: AbortSignal | undefined;
}

export interface UnparkOptions extends ParkedOptions {
  /** One or more globs. Omit the key to select all parked events; a drop refuses `undefined`. */
  readonly glob?: string | readonly string[] | undefined;
  /** Only count the matching events. */
  readonly dryRun?: boolean | undefined;
}

const checkParkedOptions = optionsCheck<ParkedOptions>(
  { glob: 'any', limit: 'any', signal: 'signal' },
  { echoed: ['dryRun'] },
);

const UNSUPPORTED_TERM = /^(?:(?:copy|event)?ids?|events?|reason|before|olderThan.*)$/i;

const checkUnparkOptions = optionsCheck<UnparkOptions>(
  { glob: 'any', limit: 'any', dryRun: 'boolean', signal: 'signal' },
  { refused: UNSUPPORTED_TERM },
);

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
  for (const key of ['glob', ...Object.keys(options).filter((each) => UNSUPPORTED_TERM.test(each))]) {
    if (!(key in options) || Reflect.get(options, key) !== undefined) continue;
    if (method === 'dropParked' || context.emptySelections === 'refuse') requireValue(undefined, key);
    warnOnce(
      'FLOTILLA_EMPTY_SELECTION',
      `${key}: is undefined, so it does not limit the replay; omit the key if you mean that`,
    );
  }
  if (options.glob !== undefined) orSingle(checkRestriction)(options.glob, 'glob');
  // A computed limit can reach 0. It cannot be refused, because released programs use it for "no limit".
  if (options.limit === 0)
    warnOnce(
      'FLOTILLA_EMPTY_SELECTION',
      'limit: 0 selects all matching parked events; omit the limit if you mean that',
    );
  const { dryRun = false, signal } = options;
  const request = { stream: context.stream, group, ...selectionOf(context, options), dryRun };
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
    this.rest = { stream, group, ...selectionOf(context, options), afterCopyId: '' };
  }

  open(attempt: ReadAttempt): Responses<proto.ListParkedResponse> {
    return plainResponses(attempt, GROUP, 'listParked', this.request());
  }

  request(): proto.ListParkedRequest {
    return this.rest;
  }

  take({ events }: proto.ListParkedResponse): readonly proto.ParkedEvent[] {
    const { afterCopyId, limit } = this.rest;
    this.rest = {
      ...this.rest,
      afterCopyId: events.at(-1)?.copyId ?? afterCopyId,
      limit: Math.max(0, limit - events.length),
    };
    this.complete = limit > 0 && this.rest.limit === 0;
    return events;
  }

  ended(): void {
    this.complete = true;
  }
}

function selectionOf(
  context: ClientContext,
  { glob, limit }: ParkedOptions,
): Pick<proto.ListParkedRequest, 'globs' | 'limit'> {
  const { globs } = filterOf({ glob }, context.emptySelections, WITHOUT_SUBTREE);
  return { globs, limit: countOf(limit, 'limit') };
}
