import { Wakeup } from '../../async/index.ts';
import {
  type ActorId,
  type Caller,
  FlotillaError,
  type GroupId,
  hasCode,
  invalidArgument,
  LIMITS,
} from '../../base/index.ts';
import { plainLengthOf } from '../../event/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import type { Stream } from '../../stream/index.ts';
import type { Metrics } from '../../telemetry/index.ts';
import { authorizeCall } from '../context/authorize.ts';
import type { Dispatcher } from '../context/dispatcher.ts';
import { knownStream, NoLocalReplicaError, type Streams, withLeader } from '../context/streams.ts';
import { type AppendAdmission, countEvents, type NewBatch, type PendingAppend } from './append-admission.ts';
import { BusyNoticeTimer } from './busy-notice-timer.ts';
import type { NumberedBatch, ProduceAnswer, ProducerStream } from './produce-messages.ts';
import { RelayedProducer } from './relayed-sessions.ts';

export interface ProduceSessionOptions {
  readonly streams: Streams;
  readonly admission: AppendAdmission;
  readonly metrics: Metrics;
  readonly caller: Caller;
  readonly call: ProducerStream;
  readonly dispatcher: Pick<Dispatcher, 'relayed' | 'locator'>;
  readonly onBatchFailed?: OnBatchFailed | undefined;
}

/** Reports a rejected batch. The producer's call itself stays open. */
export type OnBatchFailed = (caller: Caller, failure: FlotillaError) => void;

/** The route of batches that are relayed because this node has no replica. */
const ELSEWHERE = 'elsewhere';

/**
 * Handles one producer's call. Accepts batches as they arrive, responds to each when it completes, and limits the
 * number in flight.
 *
 * To preserve order, once a batch fails with a retryable error or an unknown outcome, all later batches are rejected
 * too. The call ends when every batch has a response and a leader is known. The producer then opens a new call and
 * resends them.
 */
export class ProduceSession {
  private readonly options: ProduceSessionOptions;
  private openBatches = 0;
  private openBytes = 0;
  private readonly busyNotices = new BusyNoticeTimer(() => this.repeatLeader());
  /** Woken whenever a batch completes. */
  private readonly settled = new Wakeup();
  private refusal: FlotillaError | undefined;
  /**
   * Set when a relayed session on another node has rejected a batch. The remote session ends this local one once it
   * knows a leader.
   */
  private endsWithRelay = false;
  private stream: Stream | undefined;
  /** Relays for the streams that have no replica on this node. */
  private readonly relays = new Map<GroupId, RelayedProducer>();
  /** The current term and leader, or {@link ELSEWHERE}. A batch on a different route could overtake those in flight. */
  private route = '';
  /** The last leader hint sent to the producer. */
  private lastHint: { readonly leader: ActorId; readonly key: string } | undefined;
  /** Aborted when the producer switches to another stream or the session ends. */
  private announcing = new AbortController();
  private readonly ending = new AbortController();
  /** Rejects when the call must end. Never resolves. */
  private readonly over = Promise.withResolvers<never>();

  constructor(options: ProduceSessionOptions) {
    this.options = options;
  }

  /** Runs until the producer has finished sending and every batch has a response, or until {@link stop}. */
  async run(): Promise<void> {
    try {
      await Promise.race([this.options.call.receive((batch) => this.onBatch(batch)), this.over.promise]);
      await this.allSettled();
    } catch (error) {
      // An error that ends the whole call does not apply to earlier batches, so send their responses first.
      if (!hasCode(error, 'CANCELLED')) await this.allSettled();
      throw error;
    } finally {
      this.ending.abort();
      this.announcing.abort();
    }
  }

  /**
   * Called at shutdown. Responds to the accepted batches, then ends the call with `error`. No other batch is proposed.
   */
  stop(error: FlotillaError): void {
    this.refusal ??= error;
    this.allSettled().then(() => this.over.reject(error), this.over.reject);
  }

  private async allSettled(): Promise<void> {
    while (this.openBatches > 0) await this.settled.wait();
  }

  private onBatch(numbered: NumberedBatch): Promise<void> | undefined {
    const { requestId, batch } = numbered;
    try {
      if (batch instanceof FlotillaError) throw batch;
      if (requestId === '0') throw invalidArgument('request_id: must be 1 or greater');
      if (this.refusal !== undefined) throw this.refusal;
      // Authorize before the lookup, so that a caller cannot learn whether other streams exist.
      authorizeCall(this.options.caller, OPERATIONS.produce, batch);
      const stream = knownStream(this.options.streams, batch.stream);
      if (stream === undefined) return this.seek(numbered, batch.stream);
      this.announceLeaderOf(stream);
      if (!this.takeRoute(routeTo(stream))) return this.takeLater(numbered);
      void this.respond(stream, requestId, this.options.admission.append(this.options.caller, batch, stream));
    } catch (error) {
      return this.refused(numbered, error);
    }
    return this.isFull() ? this.settled.wait() : undefined;
  }

  /** Switches to the route. Returns false if batches are still in flight on a different one. */
  private takeRoute(route: string): boolean {
    if (route !== this.route && this.openBatches > 0) return false;
    this.route = route;
    return true;
  }

  private async takeLater(numbered: NumberedBatch): Promise<void> {
    await this.allSettled();
    await this.onBatch(numbered);
  }

  /** Looks up an unknown stream. Later batches wait for the lookup, which preserves their order. */
  private async seek(numbered: NumberedBatch, name: string): Promise<void> {
    try {
      await this.options.streams.seek(name);
    } catch (error) {
      return await this.refused(numbered, error);
    }
    return await this.onBatch(numbered);
  }

  private refused(numbered: NumberedBatch, error: unknown): Promise<void> | undefined {
    const { requestId, batch } = numbered;
    const hasNoReplica = error instanceof NoLocalReplicaError && this.options.caller.via === undefined;
    if (!hasNoReplica || batch instanceof FlotillaError) return this.fail(requestId, error);
    return this.takeRoute(ELSEWHERE) ? this.forward(requestId, batch, error) : this.takeLater(numbered);
  }

  private async forward(requestId: string, batch: NewBatch, stream: NoLocalReplicaError): Promise<void> {
    try {
      countEvents(this.options.caller, batch.content);
      const producer = this.relays.get(stream.group) ?? (await this.openRelay(stream));
      const sent = producer.take(requestId, batch);
      this.openBatches++;
      await sent;
    } catch (error) {
      await this.fail(requestId, error);
    }
  }

  private async openRelay(stream: NoLocalReplicaError): Promise<RelayedProducer> {
    const { caller, admission, dispatcher } = this.options;
    const { signal } = this.ending;
    const onAnswer = async (answer: ProduceAnswer): Promise<void> => {
      if (answer.kind === 'failure' && mightGoInLater(answer.failure)) {
        this.refusal ??= behind(answer.failure);
        this.endsWithRelay = true;
      }
      if (answer.kind === 'receipt') await stream.observeWrite(answer.receipt.logIndex);
      await this.send(answer);
      if (answer.kind !== 'leader') this.hasSettled(0);
    };
    const producer = await RelayedProducer.begin(dispatcher, { caller, stream, signal }, { admission, onAnswer });
    this.relays.set(stream.group, producer);
    producer.ended().then(this.over.reject, this.over.reject);
    return producer;
  }

  private async respond(stream: Stream, requestId: string, { body, receipt }: PendingAppend): Promise<void> {
    this.openBatches++;
    const bytes = plainLengthOf(body.body);
    this.openBytes += bytes;
    this.busyNotices.begin();
    try {
      const sending = this.send({ kind: 'receipt', requestId, receipt: await receipt });
      if (sending !== undefined) await sending;
    } catch (error) {
      await this.fail(requestId, withLeader(error, this.options.streams, stream));
    } finally {
      this.hasSettled(bytes);
    }
  }

  private hasSettled(bytes: number): void {
    this.openBatches--;
    this.openBytes -= bytes;
    this.busyNotices.answered(this.openBatches);
    this.settled.wake();
    this.endBehindRefusal();
  }

  private isFull(): boolean {
    return this.openBatches >= LIMITS.produceStreamInFlight || this.openBytes >= LIMITS.produceStreamInFlightBytes;
  }

  private fail(requestId: string, error: unknown): Promise<void> | undefined {
    if (!(error instanceof FlotillaError)) throw error;
    if (mightGoInLater(error)) {
      this.refusal ??= behind(error);
      setImmediate(() => this.endBehindRefusal());
    }
    this.options.metrics.refusals.inc({ code: error.code });
    return this.send({ kind: 'failure', requestId, failure: error });
  }

  /**
   * Ends the call after a rejection, once no batch is in flight and the producer can reconnect. That is the case if it
   * has a leader hint, or if this node cannot provide one because it is not participating in its cluster yet.
   */
  private endBehindRefusal(): void {
    const { refusal, stream } = this;
    if (refusal === undefined || this.openBatches > 0 || this.endsWithRelay) return;
    if (stream === undefined || !this.owesLeaderHint(stream)) this.over.reject(refusal);
  }

  /** Whether the producer still needs a leader hint that this node will be able to send. */
  private owesLeaderHint(stream: Stream): boolean {
    const { leader, members } = stream.group;
    if (members.isOut) return false;
    if (leader === undefined) return true;
    return leader !== this.lastHint?.leader && this.options.streams.leaderAddress(stream) !== undefined;
  }

  /**
   * Sends a leader hint now and whenever the leader or the members change, including after batches were rejected for
   * lack of a leader.
   */
  private announceLeaderOf(stream: Stream): void {
    if (this.stream === stream) return;
    this.stream = stream;
    this.announcing.abort();
    this.announcing = new AbortController();
    // Rejects with NOT_READY once this node is removed from the cluster.
    this.announceLeaders(stream, this.announcing.signal).catch(this.over.reject);
  }

  private async announceLeaders(stream: Stream, signal: AbortSignal): Promise<void> {
    while (!signal.aborted && !this.ending.signal.aborted) {
      // Subscribe before the first await, so that no change is missed.
      const changed = stream.group.roleChanged(signal);
      await this.announceLeader(stream);
      this.endBehindRefusal();
      await changed;
    }
  }

  /**
   * Repeats the leader hint as a busy notice. Only the leader that has the pending batches does this, because only it
   * knows that no other node would be faster.
   */
  private async repeatLeader(): Promise<void> {
    const { stream } = this;
    if (stream?.group.role !== 'leader' || this.route !== routeTo(stream)) return;
    await this.announceLeader(stream, { evenIfSent: true }).catch(this.over.reject);
  }

  private async announceLeader(stream: Stream, { evenIfSent = false } = {}): Promise<void> {
    const { streams, caller } = this.options;
    const { leader, self } = stream.group;
    const address = streams.leaderAddress(stream);
    const members = streams.memberAddresses();
    const key = [leader, address, ...members].join(' ');
    if (leader === undefined || address === undefined || (key === this.lastHint?.key && !evenIfSent)) return;
    this.lastHint = { leader, key };
    const isThisNode = leader === self && caller.via === undefined;
    await this.send({ kind: 'leader', actor: leader, address, members, isThisNode });
  }

  /** Ignores a disconnected producer, whose call has already ended. */
  private send(answer: ProduceAnswer): Promise<void> | undefined {
    const { caller, call, onBatchFailed } = this.options;
    if (answer.kind === 'failure' && caller.via === undefined) onBatchFailed?.(caller, answer.failure);
    return this.ending.signal.aborted ? undefined : call.answer(answer)?.catch(this.onSendFailed);
  }

  private readonly onSendFailed = (error: unknown): void => {
    if (!hasCode(error, 'CANCELLED')) throw error;
    this.ending.abort();
  };
}

function routeTo({ group }: Stream): string {
  return `${group.term} ${group.leader}`;
}

function mightGoInLater({ retryable, code }: FlotillaError): boolean {
  return retryable || code === 'OUTCOME_UNKNOWN';
}

/** Returns the error for the batches that follow a failed batch. The error indicates that they were not proposed. */
function behind(error: FlotillaError): FlotillaError {
  if (error.retryable) return error;
  return new FlotillaError(
    'NOT_LEADER',
    'an earlier batch in this call has an unknown outcome; this one was not proposed: resend it in a new Produce call',
  );
}
