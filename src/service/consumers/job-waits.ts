import { withTimeout } from '../../async/index.ts';
import { type Caller, errorFromRecord, FlotillaError, type JobState, LIMITS } from '../../base/index.ts';
import { type Event, parseEventId } from '../../event/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import type { InboundRelay } from '../../peer/index.ts';
import type { JobWatch } from '../../stream/index.ts';
import { ANY_GROUP, authorize, type Scope, uncounted } from '../context/authorize.ts';
import { CallerShares } from '../context/caller-shares.ts';
import type { Call, StreamContext } from '../context/dispatcher.ts';
import type { Sink } from '../context/sink.ts';
import type { AppendAdmission } from '../produce/append-admission.ts';
import { Reader } from '../read/read-resources.ts';
import { requireAccess } from './group-scope.ts';
import type { JobRequest } from './jobs.ts';
import {
  readablePages,
  type SessionOptions,
  type Target,
  WaitSession,
  type WaitStream,
  type WaitsRequest,
} from './wait-session.ts';

export interface JobResult {
  /** Any other state than `finished` means that the time ran out. */
  readonly state: JobState;
  readonly events?: readonly Event[];
  /** Replaces `events` if they need several messages. `JobWaits.sendResponse` then sends them. */
  readonly isLarge?: true;
}

interface ResultRequest extends JobRequest {
  readonly waitMs: number;
  /** Only a leader of 0.9.0 reads this. Without it, that release returns all events in one result. */
  readonly acceptsLarge: true;
}

type JobWaitsOptions = Pick<SessionOptions, 'streams' | 'dispatcher' | 'readResources'> & {
  readonly admission: AppendAdmission;
};

/** Waits for the outcomes of jobs. */
export class JobWaits {
  /** Waits for one job, for at most `waitMs`. Rejects if the job ends in any other way than by finishing. */
  readonly result: Call<ResultRequest, JobResult>;
  private readonly options: JobWaitsOptions;
  private readonly shares = new CallerShares();

  constructor(options: JobWaitsOptions) {
    const { dispatcher } = options;
    this.options = options;
    this.result = dispatcher.register(OPERATIONS.awaitJob, (context, request) => this.resultHere(context, request));
    dispatcher.relayed.register(OPERATIONS.waitForJobs.relayName, (caller, relay) =>
      this.serve(caller, relayedWaits(relay)),
    );
  }

  /** Runs a call until the client has closed its side and every wait has ended. */
  async serve(caller: Caller, call: WaitStream): Promise<void> {
    // The stream and the group are checked with the first message.
    authorize(caller, OPERATIONS.waitForJobs.permission, undefined, ANY_GROUP);
    this.options.admission.requireOpen();
    const watch: SessionOptions['watch'] = (...terms) => this.watch(...terms);
    await this.options.admission.trackSession(new WaitSession({ ...this.options, caller, call, watch }));
  }

  /** Sends the response of a job whose `result` was large. */
  sendResponse(
    caller: Caller,
    { stream, name, id }: JobRequest,
    sink: Sink<readonly Event[]>,
    signal: AbortSignal,
  ): Promise<void> {
    const request = { stream, name, incarnation: '', leaderOnly: false, waits: [{ waitId: 1, id }], abandoned: [] };
    return this.serve(uncounted(caller), {
      signal,
      receive: async (onRequest) => onRequest(request),
      whenOpen: () => sink.whenOpen?.(),
      answer: ({ events = [], failure }) => {
        if (failure !== undefined) throw errorFromRecord(failure);
        return sink.send(events);
      },
    });
  }

  /** The caller must close the result. */
  private watch({ stream, name, caller }: Target, scope: Scope | undefined, id: string): JobWatch {
    const job = { name, scope, id: parseEventId(id, 'id') };
    if (!this.shares.admits(caller, 1, LIMITS.jobWaiters))
      throw new FlotillaError(
        'TOO_MANY_REQUESTS',
        `${LIMITS.jobWaiters} callers are waiting for jobs; try again later`,
      );
    const watch = stream.consumers.waiters.watch(job, () => this.shares.add(caller, -1));
    this.shares.add(caller, 1);
    stream.matcher.hurry();
    return watch;
  }

  private async resultHere(context: StreamContext, request: ResultRequest): Promise<JobResult> {
    const { stream, streamName, caller, signal = new AbortController().signal } = context;
    const target = { stream, streamName, caller, name: request.name };
    signal.throwIfAborted();
    const watch = this.watch(target, requireAccess(stream, request.name, context), request.id);
    const leave = (): void => watch.close();
    signal.addEventListener('abort', leave);
    try {
      await Promise.all([watch.checked, withTimeout(request.waitMs, watch.finished)]);
      if (!watch.hasEnded) return { state: watch.state ?? 'waiting' };
      const response = await watch.finished;
      return await new Reader(this.options.readResources, signal).withRecords(async () => {
        const events: Event[] = [];
        for await (const page of readablePages(target, watch, response)) {
          if (page.rest !== undefined) return { state: 'finished', isLarge: true };
          events.push(...page.events);
        }
        return { state: 'finished', events };
      });
    } finally {
      signal.removeEventListener('abort', leave);
      watch.close();
    }
  }
}

function relayedWaits(relay: InboundRelay): WaitStream {
  return {
    signal: relay.signal,
    receive: async (onRequest) => {
      await onRequest(relay.call.request as WaitsRequest);
      await relay.receive((message) => onRequest(message as WaitsRequest));
    },
    answer: (answer) => relay.send(answer),
    whenOpen: () => relay.whenOpen(),
  };
}
