import type { Caller } from '../../base/index.js';
import { pulled, type Sink } from '../read/read-request.js';
import type { LeaderLocator } from './leader-locator.js';
import { asRetryable, type RelayedCalls } from './relayed-calls.js';

interface AboutStream {
  readonly stream: string;
}

/** Hands what it finds to a sink, at that one's pace. */
export type Sending<Request, Part> = (
  caller: Caller,
  request: Request,
  sink: Sink<Part>,
  signal: AbortSignal,
) => Promise<void>;

/** The same, for those who iterate. */
export type Listing<Request, Part> = (
  caller: Caller,
  request: Request,
  signal: AbortSignal,
) => AsyncGenerator<Part, void, undefined>;

export type Answering<Request, Answer> = (caller: Caller, request: Request, signal?: AbortSignal) => Promise<Answer>;

/**
 * Use cases that any node with the stream can run, whichever is asked: where this one does not have it, the call is
 * passed on. Each begins by asking for its stream, and has done nothing where that is refused. Requests and answers are
 * plain data.
 */
export class StreamCalls {
  private readonly calls: RelayedCalls;
  private readonly elsewhere: LeaderLocator;

  constructor(calls: RelayedCalls, elsewhere: LeaderLocator) {
    this.calls = calls;
    this.elsewhere = elsewhere;
  }

  /** `name`: by which other nodes know it. */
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

  /** `isRead`: it changes nothing, so that it is never uncertain what became of it. */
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
