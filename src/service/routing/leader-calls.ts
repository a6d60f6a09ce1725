import { type Action, type ActorId, type Caller, FlotillaError, type LogIndex } from '../../base/index.js';
import type { Stream } from '../../stream/index.js';
import { authorize, type GroupTarget, namespacesFor, type Scope } from '../auth/authorize.js';
import { findStream, type LeaderScope, type Streams, withLeaderHint } from '../streams/streams.js';
import type { LeaderLocator } from './leader-locator.js';
import { asRetryable, type NewCall, type RelayedCalls } from './relayed-calls.js';

/** An operation that any node accepts but that runs on the leader of a stream or of the cluster. */
export interface LeaderUseCase<Request, Answer, What extends LeaderScope = Stream> {
  /** The name of the relayed call between nodes. */
  readonly name: string;
  readonly action: Action;
  /** Marks the operation as read-only, so that a failure never has an unknown outcome. */
  readonly isRead?: true;
  /** Also allows callers that are restricted to some namespaces. `run` receives their scope. */
  readonly isNarrowed?: true;
  /** Returns the request's consumer group, so that permissions limited to consumer groups can apply. */
  readonly groupOf?: (request: NoInfer<Request>) => GroupTarget;
  /** Runs on the leader. The request and the response must be plain data. */
  readonly run: (
    led: What,
    request: Request,
    scope: Scope | undefined,
    signal: AbortSignal | undefined,
    caller: Caller,
  ) => Promise<Answer>;
}

/** A request addressed to a specific node. */
export interface NodeRequest {
  readonly stream: string;
  readonly actor: ActorId;
}

/** `signal` is aborted when the caller stops waiting for the response. */
export type LeaderCall<Request, Answer> = (caller: Caller, request: Request, signal?: AbortSignal) => Promise<Answer>;

/** The result of a forwarded call. */
interface Done<Answer> {
  readonly answer: Answer;
  /** A replica reflects the result once it has applied the log up to this index. */
  readonly appliedIndex: LogIndex;
}

/**
 * Runs use cases on the leader of a stream or of the cluster. Any other node forwards the call with the caller's
 * identity, and the leader authorizes it again. A call is forwarded at most once.
 */
export class LeaderCalls {
  private readonly streams: Streams;
  private readonly calls: RelayedCalls;
  private readonly elsewhere: LeaderLocator;

  constructor(streams: Streams, calls: RelayedCalls, elsewhere: LeaderLocator) {
    this.streams = streams;
    this.calls = calls;
    this.elsewhere = elsewhere;
  }

  /** Defines a call that any node accepts and that runs on the stream's leader. */
  define<Request extends { readonly stream: string }, Answer>(
    useCase: LeaderUseCase<Request, Answer>,
  ): LeaderCall<Request, Answer> {
    const call = this.defineOn(({ stream }) => findStream(this.streams, stream), useCase);
    return (caller, request, signal) =>
      this.elsewhere.run(
        caller,
        () => call(caller, request, signal),
        async (to) => (await this.ask<Request, Answer>(to, useCase, caller, request, signal)).answer,
      );
  }

  /** Like {@link define}, but `find` selects the Raft group whose leader runs the call. */
  defineOn<Request extends { readonly stream?: string }, Answer, What extends LeaderScope>(
    find: (request: Request) => Promise<What>,
    useCase: LeaderUseCase<Request, Answer, What>,
  ): LeaderCall<Request, Answer> {
    const { name, action, isRead, isNarrowed, groupOf, run } = useCase;
    const call: LeaderCall<Request, Done<Answer>> = async (caller, request, signal) => {
      const group = groupOf?.(request);
      if (isNarrowed !== true) authorize(caller, action, request.stream, group);
      const scope = isNarrowed && namespacesFor(caller, action, request.stream, group);
      // Look up only once. If the replica is removed in the meantime, a completed call must not be reported as
      // rejected.
      const led = await find(request);
      const answer = await withLeaderHint(this.streams, led, async () => {
        if (led.group.role === 'leader') return await run(led, request, scope, signal, caller);
        const done = await this.ask<Request, Answer>(leaderElsewhere(led, caller), useCase, caller, request, signal);
        // Wait for the local apply, so that the next request to this node sees the change. The wait fails only if this
        // replica has stopped. It then serves no reads, and the leader's response is still valid.
        if (isRead !== true) await Promise.allSettled([led.group.state.reachedByProposal(done.appliedIndex)]);
        return done.answer;
      });
      return { answer, appliedIndex: led.group.state.appliedIndex };
    };
    this.calls.answerTo(name, async (caller, relay) => {
      await relay.send(await call(caller, relay.call.request as Request, relay.signal));
    });
    return async (caller, request, signal) => (await call(caller, request, signal)).answer;
  }

  /** Defines a call that any node accepts and that runs on the node named in the request. */
  defineAt<Request extends NodeRequest, Answer>(
    here: () => LeaderScope,
    {
      run,
      ...useCase
    }: Omit<LeaderUseCase<Request, Answer>, 'run'> & {
      readonly run: (request: Request) => Promise<Answer>;
    },
  ): LeaderCall<Request, Answer> {
    // Reuse leader routing by treating the target node as the leader.
    const find = async ({ actor }: Request): Promise<LeaderScope> => {
      const { self, state } = here().group;
      return { group: { self, state, leader: actor, role: actor === self ? 'leader' : 'follower' } };
    };
    return this.defineOn(find, { ...useCase, run: (_, request) => run(request) });
  }

  private async ask<Request, Answer>(
    to: ActorId,
    { name, isRead }: Pick<LeaderUseCase<Request, Answer>, 'name' | 'isRead'>,
    caller: Caller,
    request: Request,
    signal: AbortSignal | undefined,
  ): Promise<Done<Answer>> {
    const call: NewCall = { name, request };
    try {
      return (await this.calls.ask(to, caller, call, signal)) as Done<Answer>;
    } catch (error) {
      throw isRead === true ? asRetryable(error) : error;
    }
  }
}

/** Returns the leader to forward a call to. Throws NOT_LEADER if the call has already been forwarded once. */
export function leaderElsewhere({ group: { leader, self } }: LeaderScope, { via }: Caller): ActorId {
  if (via !== undefined || leader === self)
    throw new FlotillaError('NOT_LEADER', 'this node is no longer the leader; nothing was done: try again');
  if (leader === undefined) throw new FlotillaError('NO_LEADER', 'no leader is known; nothing was done: try again');
  return leader;
}
