import {
  type Caller,
  type ErrorRecord,
  errorFromRecord,
  errorToRecord,
  FlotillaError,
  ignoreFailure,
} from '../../base/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import type { InboundRelay } from '../../peer/index.ts';
import type { Dispatcher } from '../context/dispatcher.ts';
import { asRetryable, type OutboundCall } from '../context/relayed-calls.ts';
import type { NoLocalReplicaError } from '../context/streams.ts';
import { type AppendAdmission, arrivedBatch, type NewBatch, type RelayedBatch } from './append-admission.ts';
import type { ProduceAnswer, ProducerStream } from './produce-messages.ts';

interface RelayedRequest {
  readonly requestId: string;
  readonly batch: RelayedBatch;
}

type RelayedResponse =
  | Exclude<ProduceAnswer, { kind: 'failure' }>
  | { readonly kind: 'failure'; readonly requestId: string; readonly failure: ErrorRecord };

/** Relays a producer's batches to a session on the leader, for a stream that has no replica on this node. */
export class RelayedProducer {
  private readonly options: {
    readonly admission: AppendAdmission;
    readonly relay: OutboundCall;
    readonly onAnswer: (answer: ProduceAnswer) => Promise<void>;
  };
  /** The ids of the requests that are awaiting a response. */
  private readonly open: string[] = [];
  private isOver = false;

  constructor(options: RelayedProducer['options']) {
    this.options = options;
  }

  static async begin(
    { relayed, locator }: Pick<Dispatcher, 'relayed' | 'locator'>,
    {
      caller,
      stream,
      signal,
    }: { readonly caller: Caller; readonly stream: NoLocalReplicaError; readonly signal: AbortSignal },
    options: Pick<RelayedProducer['options'], 'admission' | 'onAnswer'>,
  ): Promise<RelayedProducer> {
    const leader = await locator.leaderOf(caller, stream);
    const call = { name: OPERATIONS.produce.relayName, request: undefined };
    return new RelayedProducer({
      ...options,
      relay: relayed.open(leader, caller, call, { isLasting: true, signal }),
    });
  }

  /** Relays a batch. Returns a promise if the next batch must wait. Throws only if nothing was sent. */
  take(requestId: string, batch: NewBatch): Promise<void> | undefined {
    const { admission, relay } = this.options;
    if (this.isOver) throw new FlotillaError('NOT_LEADER', 'the leader was lost; nothing was proposed: send it again');
    const relayedBatch = admission.toRelayed(batch);
    const message: RelayedRequest = { requestId, batch: relayedBatch };
    const sent = relay.send(message, relayedBatch.content.packed.body.byteLength);
    this.open.push(requestId);
    // Ignore send failures, because the receive loop reports a broken relay.
    return sent?.catch(ignoreFailure);
  }

  /** Forwards responses until the relay ends, then fails any pending batches and resolves with the reason. */
  async ended(): Promise<unknown> {
    const { relay, onAnswer } = this.options;
    let reason: unknown = new FlotillaError('NOT_LEADER', 'the leader ended the call; retry the request');
    try {
      await relay.receive((message) => {
        const answer = answerFromPlain(message as RelayedResponse);
        if (answer.kind !== 'leader') this.open.splice(this.open.indexOf(answer.requestId), 1);
        return onAnswer(answer);
      });
    } catch (error) {
      ignoreFailure(error);
      reason = error;
    }
    this.isOver = true;
    const why = 'the leader was lost before it answered: the batch may have been appended, or may still be';
    const failure = relay.hasGoneOut()
      ? new FlotillaError('OUTCOME_UNKNOWN', why)
      : new FlotillaError('NO_LEADER', "the leader can't be reached from this node; nothing was proposed: try again");
    for (const requestId of this.open.splice(0)) await onAnswer({ kind: 'failure', requestId, failure });
    return asRetryable(reason);
  }
}

function answerFromPlain(answer: RelayedResponse): ProduceAnswer {
  return answer.kind === 'failure' ? { ...answer, failure: errorFromRecord(answer.failure) } : answer;
}

/** Adapts a call relayed by another node to a `ProducerStream`. */
export function relayedProducer(relay: InboundRelay): ProducerStream {
  return {
    receive: (onBatch) =>
      relay.receive((message) => {
        const { requestId, batch } = message as RelayedRequest;
        return onBatch({ requestId, batch: arrivedBatch(batch, relay) });
      }),
    answer: (answer) => {
      const message: RelayedResponse =
        answer.kind === 'failure' ? { ...answer, failure: errorToRecord(answer.failure) } : answer;
      return relay.send(message);
    },
  };
}
