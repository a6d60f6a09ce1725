import { type Action, type ActorId, type Caller, FlotillaError, type LogIndex } from '../../base/index.js';
import type { Stream } from '../../stream/index.js';
import { authorize, type GroupTarget, namespacesFor, type Scope } from '../auth/authorize.js';
import { findStream, type LeaderScope, type Streams, withLeaderHint } from '../streams/streams.js';
import type { LeaderLocator } from './leader-locator.js';
import { asRetryable, type NewCall, type RelayedCalls } from './relayed-calls.js';

/** Something that only the leader of a stream, or of the cluster, can do, and any node can be asked for. */
export interface LeaderUseCase<Request, Answer, What extends LeaderScope = Stream> {
  /** By which other nodes know it. */
  readonly name: string;
  readonly action: Action;
  /** It changes nothing: it is never uncertain what became of it. */
  readonly isRead?: true;
  /** It also serves callers that may see only some namespaces: `run` gets their scope. */
  readonly isNarrowed?: true;
  /** Opens the call to permissions that name consumer groups. */
  readonly groupOf?: (request: NoInfer<Request>) => GroupTarget;
  /** On the leader. Request and answer are plain data. */
  readonly run: (
    led: What,
    request: Request,
    scope: Scope | undefined,
    signal: AbortSignal | undefined,
    caller: Caller,
  ) => Promise<Answer>;
}

/** Names the node that is to do it. */
export interface NodeRequest {
  readonly stream: string;
  readonly actor: ActorId;
}

/** `signal`: nobody waits for the answer any more. */
export type LeaderCall<Request, Answer> = (caller: Caller, request: Request, signal?: AbortSignal) => Promise<Answer>;

/** What another node has done. */
interface Done<Answer> {
  readonly answer: Answer;
  /** It holds for whoever has applied the log up to here. */
  readonly appliedIndex: LogIndex;
}

/**
 * Use cases that the leader of a stream, or of the cluster, runs, whichever node is asked: where this one does not
 * lead, the call goes to the leader with the identity of its caller, who is authorized there once more. It goes no
 * further than that.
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

  /** Makes a use case of a stream's leader into a call that every node takes. */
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

  /** The same, where `find` says what is led. */
  defineOn<Request extends { readonly stream?: string }, Answer, What extends LeaderScope>(
    find: (request: Request) => Promise<What>,
    useCase: LeaderUseCase<Request, Answer, What>,
  ): LeaderCall<Request, Answer> {
    const { name, action, isRead, isNarrowed, groupOf, run } = useCase;
    const call: LeaderCall<Request, Done<Answer>> = async (caller, request, signal) => {
      const group = groupOf?.(request);
      if (isNarrowed !== true) authorize(caller, action, request.stream, group);
      const scope = isNarrowed && namespacesFor(caller, action, request.stream, group);
      // Only once: where the replica has gone meanwhile, what was done must not be answered with a refusal.
      const led = await find(request);
      const answer = await withLeaderHint(this.streams, led, async () => {
        if (led.group.role === 'leader') return await run(led, request, scope, signal, caller);
        const done = await this.ask<Request, Answer>(leaderElsewhere(led, caller), useCase, caller, request, signal);
        // Whoever asks this node next finds what has come of the call. The wait fails only where this replica has
        // ended: then nobody can ask it, and the leader's answer holds all the same.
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

  /** A use case that one certain node runs, whichever is asked. */
  defineAt<Request extends NodeRequest, Answer>(
    here: () => LeaderScope,
    {
      run,
      ...useCase
    }: Omit<LeaderUseCase<Request, Answer>, 'run'> & {
      readonly run: (request: Request) => Promise<Answer>;
    },
  ): LeaderCall<Request, Answer> {
    // As if that node led something.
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

/** Where to pass a call on. Throws NOT_LEADER where another node has passed it on to this one: it goes no further. */
export function leaderElsewhere({ group: { leader, self } }: LeaderScope, { via }: Caller): ActorId {
  if (via !== undefined || leader === self)
    throw new FlotillaError('NOT_LEADER', 'this node is no longer the leader; nothing was done: try again');
  if (leader === undefined) throw new FlotillaError('NO_LEADER', 'no leader is known; nothing was done: try again');
  return leader;
}
