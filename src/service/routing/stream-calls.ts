import type { Caller } from '../../base/index.js';
import { pulled, type Sink } from '../read/read-request.js';
import type { LeaderLocator } from './leader-locator.js';
import { asRetryable, type RelayedCalls } from './relayed-calls.js';

interface AboutStream {
  readonly stream: string;
}

/** A streaming call that writes its results to a sink, with backpressure. */
export type Sending<Request, Part> = (
  caller: Caller,
  request: Request,
  sink: Sink<Part>,
  signal: AbortSignal,
) => Promise<void>;

/** A streaming call that returns its results as an async iterator. */
export type Listing<Request, Part> = (
  caller: Caller,
  request: Request,
  signal: AbortSignal,
) => AsyncGenerator<Part, void, undefined>;

export type Answering<Request, Answer> = (caller: Caller, request: Request, signal?: AbortSignal) => Promise<Answer>;

/**
 * Runs use cases on any replica of a stream, forwarding the call if this node has none. Each use case must look up its
 * stream first, so that it has no effect if the lookup fails. Requests and responses must be plain data.
 */
export class StreamCalls {
  private readonly calls: RelayedCalls;
  private readonly elsewhere: LeaderLocator;

  constructor(calls: RelayedCalls, elsewhere: LeaderLocator) {
    this.calls = calls;
    this.elsewhere = elsewhere;
  }

  /** `name` identifies the relayed call between nodes. */
  sending<Request extends AboutStream, Part>(name: string, run: Sending<Request, Part>): Sending<Request, Part> {
    this.calls.answerTo(name, (caller, relay) => run(caller, relay.call.request as Request, relay, relay.signal));
    return (caller, request, sink, signal) =>
      this.elsewhere.run(
        caller,
        () => run(caller, request, sink, signal),
        async (to) => {
          const passedOn = this.calls.open(
            to,
            caller,
            { name, request },
            { isLasting: true, probesOften: true, signal },
          );
          try {
            await passedOn.receive((part) => sink.send(part as Part));
          } catch (error) {
            throw asRetryable(error);
          }
        },
      );
  }

  listing<Request extends AboutStream, Part>(name: string, run: Listing<Request, Part>): Listing<Request, Part> {
    const send = this.sending<Request, Part>(name, async (caller, request, sink, signal) => {
      for await (const part of run(caller, request, signal)) await sink.send(part);
    });
    return (caller, request, signal) => pulled((sink, ended) => send(caller, request, sink, ended), signal);
  }

  /** `isRead` marks the call as read-only, so that a failure never has an unknown outcome. */
  answering<Request extends AboutStream, Answer>(
    name: string,
    run: Answering<Request, Answer>,
    { isRead = true }: { readonly isRead?: boolean } = {},
  ): Answering<Request, Answer> {
    this.calls.answerTo(name, async (caller, relay) => {
      await relay.send(await run(caller, relay.call.request as Request, relay.signal));
    });
    return (caller, request, signal) =>
      this.elsewhere.run(
        caller,
        () => run(caller, request, signal),
        async (to) => {
          try {
            return (await this.calls.ask(to, caller, { name, request }, signal)) as Answer;
          } catch (error) {
            throw isRead ? asRetryable(error) : error;
          }
        },
      );
  }
}
