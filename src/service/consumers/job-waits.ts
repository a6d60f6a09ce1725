import { withTimeout } from '../../async/index.ts';
import { type Caller, FlotillaError, type JobState, LIMITS } from '../../base/index.ts';
import { type Event, parseEventId } from '../../event/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import type { InboundRelay } from '../../peer/index.ts';
import type { JobWatch } from '../../stream/index.ts';
import { ANY_GROUP, authorize, type Scope } from '../context/authorize.ts';
import { CallerShares } from '../context/caller-shares.ts';
import type { Call, StreamContext } from '../context/dispatcher.ts';
import type { AppendAdmission } from '../produce/append-admission.ts';
import { requireAccess } from './group-scope.ts';
import type { JobRequest } from './jobs.ts';
import {
  responseOf,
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
}

type JobWaitsOptions = Pick<SessionOptions, 'streams' | 'dispatcher'> & { readonly admission: AppendAdmission };

/** Waits for the outcomes of jobs. */
export class JobWaits {
  /** Waits for one job, for at most `waitMs`. Rejects if the job ends in any other way than by finishing. */
  readonly result: Call<JobRequest & { readonly waitMs: number }, JobResult>;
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

  private async resultHere(context: StreamContext, request: JobRequest & { waitMs: number }): Promise<JobResult> {
    const { stream, streamName, caller, signal } = context;
    const target = { stream, streamName, caller, name: request.name };
    signal?.throwIfAborted();
    const watch = this.watch(target, requireAccess(stream, request.name, context), request.id);
    const leave = (): void => watch.close();
    signal?.addEventListener('abort', leave);
    try {
      await Promise.all([watch.checked, withTimeout(request.waitMs, watch.finished)]);
      if (!watch.hasEnded) return { state: watch.state ?? 'waiting' };
      const events: Event[] = [];
      for await (const page of responseOf(target, watch)) events.push(...page);
      return { state: 'finished', events };
    } finally {
      signal?.removeEventListener('abort', leave);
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
  };
}
