import { CoalescedTask } from '../../async/index.ts';
import { FlotillaError, LIMITS, messageOf } from '../../base/index.ts';
import type { proto } from '../../codecs/index.ts';
import type { NewEvent } from '../../event/index.ts';
import type { ClientContext } from '../connection/client-context.ts';
import type { Timer } from '../connection/clock.ts';
import { uploadMsOf } from '../connection/produce-call.ts';
import { clientClosed } from '../connection/retry-state.ts';
import { onAbort, STOPPED } from '../connection/signals.ts';
import {
  abortedBeforeSend,
  isPermanentRejection,
  LEADERSHIP_LOST,
  NEVER_APPENDED,
  OUT_OF_ORDER,
  tooLateToSend,
  UNKNOWN_PRODUCER,
  unknownOutcome,
} from './append-errors.ts';
import type { AppendTerms } from './append-options.ts';
import { type Batch, PendingCall } from './batch.ts';
import { CongestionWindow } from './congestion-window.ts';
import { PendingBatches } from './pending-batches.ts';
import { LeaderHints, type ProduceLink, type ProduceLinkEvents, RpcProduceLink } from './produce-link.ts';
import { ProducerConnection } from './producer-connection.ts';
import type { Receipt } from './receipt.ts';
import type { Sequencer } from './sequencer.ts';

const BURST_BATCHES = 4;

/**
 * Groups calls into batches, sends them and settles the calls. A batch contains the calls made in one event loop turn,
 * plus any that queued up while the in-flight window was full. There is no linger timer. For a named producer and for
 * conditional appends, each call is one batch.
 *
 * Batches are sent in call order. Once a batch needs a retry, nothing more is sent on that link. After all batches in
 * flight have a response, the retries are sent first, in their original order.
 */
export class BatchSender implements ProduceLinkEvents {
  readonly pending: PendingBatches;
  readonly sequencer: Sequencer;
  private readonly context: ClientContext;
  private readonly connection: ProducerConnection;
  /** Fires when batches are in flight and no response has arrived for too long. */
  private readonly responseTimer: Timer;
  /** The running time at which half of that timeout has elapsed, regardless of extensions. */
  private lateFromMs = Number.POSITIVE_INFINITY;
  private readonly leaderHints = new LeaderHints();
  private readonly congestionWindow: CongestionWindow;
  /** Set when batches lose their sequence numbers. To preserve order, sending pauses until none are in flight. */
  private awaitsAnswers = false;
  private readonly pumpTask = new CoalescedTask(() => this.pump(this.context.clock.nowMs()));
  /** Whether any call was abandoned since the last pump. */
  private hasAbandonedCalls = false;
  private lastError: FlotillaError | undefined;
  private readonly deadline: Timer;
  /** Created by `close`, and resolved once every call has settled. */
  private closing: PromiseWithResolvers<void> | undefined;

  constructor(context: ClientContext, callsPerBatch: number, sequencerOf: (pending: PendingBatches) => Sequencer) {
    this.context = context;
    this.pending = new PendingBatches({ callsPerBatch, onEmpty: () => this.emptied() });
    this.sequencer = sequencerOf(this.pending);
    const widest = this.sequencer.isOrdered ? LIMITS.clientBatchesInFlight : LIMITS.clientIndependentInFlight;
    this.congestionWindow = new CongestionWindow(widest, context.timeoutMs);
    this.connection = new ProducerConnection({
      openLink: (address, timeoutMs) =>
        RpcProduceLink.open(address, timeoutMs, context, this, !this.sequencer.isOrdered),
      onReady: () => this.schedule(),
      onFailedAttempt: (error) => this.connectingFailed(error),
      onUnreachable: (error) => this.rejectAll(error),
      firstContact: context.pool.firstContact,
      nodes: context.pool.nodes,
      ...context,
    });
    this.deadline = context.clock.timer('real', () => this.expire());
    this.responseTimer = context.clock.timer('running', () => this.overdue());
  }

  /**
   * Queues the events of one call, to be appended atomically. Throws if the producer is closed, the signal is aborted
   * or the queue is full.
   */
  submit(events: readonly NewEvent[], bytes: number, terms?: AppendTerms, signal?: AbortSignal): Promise<Receipt> {
    if (this.context.closing.aborted) throw clientClosed();
    if (this.closing !== undefined) throw new FlotillaError('CANCELLED', 'the producer is closed');
    if (signal?.aborted === true) throw abortedBeforeSend();
    const { timeoutMs } = this.context;
    const nowMs = this.context.clock.nowMs();
    // A call whose signal is aborted in the same turn must still be unsent, so that its outcome is known.
    const isImmediate = signal === undefined && this.sendsAtOnce;
    const call = new PendingCall(events, bytes, nowMs + timeoutMs, terms);
    const outcome = call.outcome();
    this.pending.add(call);
    if (!this.deadline.isSet) this.deadline.set(timeoutMs);
    if (signal !== undefined) this.abandonOnAbort(call, outcome, signal);
    if (isImmediate) this.pump(nowMs);
    else this.schedule();
    return outcome;
  }

  /** Must precede the first call. */
  connectEarly(): void {
    void this.connection.connectEarly();
  }

  /** Stops accepting calls, waits for the pending ones to settle, and disconnects. */
  async close(): Promise<void> {
    this.closing ??= Promise.withResolvers<void>();
    if (this.pending.isEmpty) this.closing.resolve();
    await this.closing.promise;
    this.deadline.clear();
    this.responseTimer.clear();
    this.connection.close();
  }

  onReceipt(link: ProduceLink, requestId: number, receipt: proto.Receipt): void {
    const nowMs = this.context.clock.nowMs();
    const batch = this.pending.answered(requestId);
    if (batch !== undefined) this.acknowledge(link, batch, receipt, nowMs);
    this.proceed();
  }

  private acknowledge(link: ProduceLink, batch: Batch, receipt: proto.Receipt, nowMs: number): void {
    this.connection.succeeded({ wasSentBefore: batch.maybeProposed });
    this.leaderHints.acknowledged(link);
    this.lastError = undefined;
    this.congestionWindow.acknowledged(batch.sentMs, nowMs);
    if (receipt.isDuplicate) this.skip(batch, undefined);
    else this.sequencer.settle(batch, receipt.incarnation);
    this.pending.drop(batch);
    try {
      batch.acknowledge(receipt, this.pending.settled);
    } catch (error) {
      this.pending.reject(batch, this.unknown(batch, messageOf(error), error));
    }
  }

  onFailure(link: ProduceLink, requestId: number, error: FlotillaError): void {
    if (error.uncertain && this.switchToNewLeader(link)) return;
    if (LEADERSHIP_LOST.has(error.code) && this.dropLateLeader(link)) return;
    const nowMs = this.context.clock.nowMs();
    const batch = this.pending.answered(requestId);
    if (batch !== undefined) this.refused(link, batch, error, nowMs);
    this.proceed();
  }

  private refused(link: ProduceLink, batch: Batch, error: FlotillaError, nowMs: number): void {
    this.congestionWindow.refused(error, nowMs);
    const isOutOfOrder = OUT_OF_ORDER.has(error.code) && this.sequencer.hasEarlier(batch);
    if (batch.number !== undefined && (error.uncertain || error.retryable || isOutOfOrder)) {
      this.lastError = error;
      if (error.uncertain) batch.maybeProposed = true;
      this.connection.leave(link, error);
    } else if (batch.number !== undefined && this.onBatchRejected(batch, error)) {
      this.connection.leave(link, error);
    }
  }

  onLeader(link: ProduceLink, { address, members, isThisNode }: proto.LeaderNotice): void {
    for (const member of members) this.context.hosts.learn(member);
    this.connection.leaderKnown(link, address);
    const hasChanged = this.leaderHints.isChange(link, address);
    if (hasChanged && this.dropLateLeader(link)) return;
    this.leaderHints.record(link, { address, isThisNode });
    // The leader is still working on the batches in flight.
    if (!hasChanged && this.responseTimer.isSet) this.responseTimer.set(this.overdueMs);
    if (!hasChanged || this.pending.inFlightCount === 0) return;
    // The node forwarded the batches in flight to the former leader, which may never respond.
    this.awaitResponse(LIMITS.clientFormerLeaderMs);
  }

  onEnd(link: ProduceLink, error: FlotillaError, isResponsive = false): void {
    if (this.connection.current !== link) return;
    this.responseTimer.clear();
    this.lastError = error;
    const lost = this.pending.takeInFlight();
    if (isPermanentRejection(error)) this.onStreamRejected(lost, error);
    else this.onResponsesLost(lost, error);
    this.connection.lost(link, error, isResponsive);
  }

  /** Call this after a response has been handled. */
  private proceed(): void {
    if (this.pending.inFlightCount > 0) this.awaitResponse();
    else this.responseTimer.clear();
    if (this.pending.hasWork || this.awaitsAnswers || this.connection.draining) this.schedule();
  }

  private get overdueMs(): number {
    return this.congestionWindow.overdueMs(this.connection.overdueMs, this.context.clock.nowMs());
  }

  private awaitResponse(timeoutMs = this.overdueMs): void {
    this.lateFromMs = this.context.clock.runningMs() + timeoutMs / 2;
    this.responseTimer.set(timeoutMs);
  }

  /** Called when a batch has been written to the connection. */
  private readonly written = (): void => {
    if (!this.responseTimer.isSet) this.awaitResponse();
  };

  /** Fails over to another node. The batches in flight are resent with the same sequence numbers and deduplicated. */
  private overdue(): void {
    const link = this.connection.current;
    if (link === undefined || this.pending.inFlightCount === 0 || this.switchToNewLeader(link)) return;
    if (this.context.hosts.all.length === 1 || this.mayBeUploading) this.written();
    else this.dropLink(link, `has not answered for ${this.connection.overdueMs} ms`);
  }

  /** If a second node is late with a large batch too, the likely cause is the client's own link. */
  private get mayBeUploading(): boolean {
    const { first } = this.pending;
    return (
      first?.maybeProposed === true &&
      this.context.clock.nowMs() - first.sentMs < uploadMsOf(first.packed.body.byteLength)
    );
  }

  /**
   * If the batches in flight went to a leader that has since been replaced, reconnects to the new leader and returns
   * true. The new leader may be the node that the link is connected to.
   */
  private switchToNewLeader(link: ProduceLink): boolean {
    const leader = this.leaderHints.successor(link);
    if (leader === undefined) return false;
    link.close();
    this.onEnd(link, new FlotillaError('OUTCOME_UNKNOWN', `${leader} is now the leader`, { leader }), true);
    return true;
  }

  /**
   * Drops the link and returns true if its node lost leadership while a response was late. Such a node is probably
   * partitioned, because a leadership transfer is quick.
   */
  private dropLateLeader(link: ProduceLink): boolean {
    const isLate = this.responseTimer.isSet && this.context.clock.runningMs() >= this.lateFromMs;
    if (!this.leaderHints.isAtLeader(link) || !isLate || this.context.hosts.all.length === 1) return false;
    this.dropLink(link, 'lost leadership before responding');
    return true;
  }

  private dropLink(link: ProduceLink, why: string): void {
    this.connection.onTimeout(link);
    link.close();
    this.onEnd(link, new FlotillaError('OUTCOME_UNKNOWN', `${link.address} ${why}`));
  }

  /**
   * Sends at the end of this event loop turn, so that the batch includes every call made in it, including those made in
   * reaction to earlier receipts.
   */
  private schedule(): void {
    this.pumpTask.schedule();
  }

  /** Independent calls share no batch, so only a burst of them gains from waiting for the end of the turn. */
  private get sendsAtOnce(): boolean {
    return !this.sequencer.isOrdered && !this.pending.hasWork && this.pending.inFlightCount < BURST_BATCHES;
  }

  private pump(nowMs: number): void {
    const lateMs = this.connection.open === undefined ? 0 : nowMs + this.congestionWindow.marginMs(nowMs);
    if (lateMs > nowMs && this.pending.shed(lateMs, () => tooLateToSend(this.lastError))) this.hasAbandonedCalls = true;
    if (this.hasAbandonedCalls) this.dropAbandoned();
    if (this.connection.draining) {
      if (this.pending.inFlightCount === 0) this.connection.finishDraining();
      return;
    }
    if (this.awaitsAnswers && this.pending.inFlightCount === 0) {
      this.awaitsAnswers = false;
      this.sequencer.closeGap((other) => this.unknown(other, 'the previous batch was rejected', this.lastError));
    }
    const link = this.connection.open;
    if (link === undefined) {
      if (this.pending.hasWork) this.connection.ensureConnected();
      return;
    }
    while (this.pending.hasWork && this.hasRoom(nowMs) && link.endedWith === undefined) {
      const batch = this.pending.sendNext(nowMs, this.congestionWindow.answerMs, link.isCrowded);
      if (batch === undefined) return;
      if (this.context.compression) batch.compress();
      link.send(batch, this.sequencer.stamp(batch), this.written);
    }
  }

  private hasRoom(nowMs: number): boolean {
    const { inFlightCount } = this.pending;
    if (this.awaitsAnswers) return false;
    if (inFlightCount === 0) return true;
    return (
      !this.sequencer.hasUnsettled && inFlightCount < this.congestionWindow.window(this.pending.firstSentMs, nowMs)
    );
  }

  private connectingFailed(error: FlotillaError): void {
    // An error returned by one node is more informative than another node being unreachable.
    if (error.code === 'UNREACHABLE') this.lastError ??= error;
    else this.lastError = error;
    if (isPermanentRejection(error)) this.onStreamRejected([], error);
  }

  /** Handles batches whose responses were lost and that will be resent. */
  private onResponsesLost(lost: readonly Batch[], error: FlotillaError): void {
    if (error.retryable || error.code === 'FOREIGN_NODE') return;
    for (const batch of lost) if (batch.number !== undefined) batch.maybeProposed = true;
  }

  /**
   * Handles a node rejecting the whole produce stream because of one batch. The batches are resent one at a time, so
   * that only the offending one gets the error.
   */
  private onStreamRejected(lost: readonly Batch[], error: FlotillaError): void {
    const [only] = lost;
    // No batch was in flight, so the rejection applies to the event stream or to the call as a whole.
    if (only === undefined) this.rejectAll(error);
    else if (lost.length === 1) this.onBatchRejected(only, error);
    else {
      this.congestionWindow.isolate();
      this.onResponsesLost(lost, error);
    }
  }

  /** Handles a batch rejected for its content or its sequence number. Returns true if the batch will be resent. */
  private onBatchRejected(batch: Batch, error: FlotillaError): boolean {
    if (error.reason === 'INCARNATION_MISMATCH' && !this.sequencer.isNamed) {
      // All pending calls were meant for the old incarnation. Calls made after this error go to the new one.
      this.rejectAll(error);
      this.sequencer.resetIdentity();
      return false;
    }
    if (batch.maybeProposed && !NEVER_APPENDED.has(error.code)) {
      // With any other code, a rejected retry does not prove that the first attempt failed.
      this.pending.reject(batch, this.unknown(batch, `the retry was rejected: ${error.message}`, error));
      this.onAbandoned([batch]);
      return false;
    }
    const { isNamed, isOrdered } = this.sequencer;
    this.awaitsAnswers = isOrdered;
    if (error.reason === 'IDEMPOTENCY_KEY_REUSED') {
      this.skip(batch, error);
      this.pending.reject(batch, error);
      return false;
    }
    if (isNamed && error.code === 'SEQUENCE_REUSED') {
      this.sequencer.settle(batch, '');
      this.pending.reject(batch, error);
      return false;
    }
    const numberIsWrong = isNamed ? error.code === 'SEQUENCE_GAP' : UNKNOWN_PRODUCER.has(error.code);
    this.skip(batch, error);
    if (numberIsWrong) {
      batch.maybeProposed = false;
      return true;
    }
    const parts = batch.split(error);
    if (parts.length === 1) this.pending.reject(batch, error);
    // One of the calls caused the rejection. Splitting the batch isolates it, so that only that call fails.
    else this.pending.drop(batch, parts);
    return false;
  }

  /** Releases the sequence number of a batch that was not appended. */
  private skip(batch: Batch, cause: FlotillaError | undefined): void {
    this.awaitsAnswers = this.sequencer.isOrdered;
    this.sequencer.skip(batch, (other) => this.unknown(other, 'the previous batch was rejected', cause));
  }

  private abandonOnAbort(call: PendingCall, outcome: Promise<Receipt>, signal: AbortSignal): void {
    const release = onAbort([signal], () => this.abandon(call));
    call.onSettled = () => void outcome.then(release, release);
  }

  private abandon(call: PendingCall): void {
    const errorFor = (batch: Batch | undefined): FlotillaError =>
      batch !== undefined && (batch.maybeProposed || batch.requestId !== 0)
        ? this.unknown(batch, STOPPED, this.lastError)
        : abortedBeforeSend();
    this.pending.abandon(call, errorFor);
    this.hasAbandonedCalls = true;
    this.schedule();
  }

  /** Fails the calls that have timed out. One timer is enough, because deadlines are in call order. */
  private expire(): void {
    const nowMs = this.context.clock.nowMs();
    const next = this.pending.expire(nowMs, (batch) => this.timeOut(batch));
    this.hasAbandonedCalls = true;
    if (next !== undefined) this.deadline.set(next - nowMs);
    this.schedule();
  }

  /**
   * Drops batches whose callers have all stopped waiting. A batch that may have been appended is still retried while
   * later batches are pending, because they cannot be appended without it.
   */
  private dropAbandoned(): void {
    this.hasAbandonedCalls = false;
    this.pending.dropSettledCalls();
    const numbered = this.pending.numbered();
    for (const batch of numbered.filter((each) => !each.hasPendingCalls && !each.maybeProposed)) {
      this.pending.drop(batch);
      this.awaitsAnswers = this.sequencer.isOrdered;
      this.sequencer.skip(batch, (other) => this.unknown(other, 'the previous batch was abandoned', this.lastError));
    }
    const open = this.pending.numbered();
    const lastWaited = open.findLastIndex(({ hasPendingCalls: isWaitedFor }) => isWaitedFor);
    const abandoned = open.filter(
      ({ hasPendingCalls: isWaitedFor }, at) => !isWaitedFor && (this.sequencer.isNamed || at > lastWaited),
    );
    if (abandoned.length === 0) return;
    for (const batch of abandoned) this.pending.drop(batch);
    this.onAbandoned(abandoned);
  }

  /**
   * Handles abandoned batches. For a named producer, their sequence numbers are unresolved, so all later calls are
   * rejected.
   */
  private onAbandoned(batches: readonly Batch[]): void {
    if (!this.sequencer.isNamed) {
      this.sequencer.abandon(batches);
      return;
    }
    const open = this.pending.numbered();
    this.pending.rejectAll((batch) =>
      batch?.maybeProposed === true
        ? this.unknown(batch, 'the outcome of the previous batch is unknown', this.lastError)
        : new FlotillaError(
            'NOT_READY',
            'this batch was not sent because the outcome of the previous batch is unknown; resolve that one first',
          ),
    );
    this.sequencer.abandon([...batches, ...open]);
  }

  private rejectAll(error: FlotillaError): void {
    const open = this.pending.numbered();
    this.pending.rejectAll((batch) =>
      batch?.maybeProposed === true ? this.unknown(batch, error.message, error) : error,
    );
    this.sequencer.abandon(open);
  }

  private timeOut(batch: Batch | undefined): FlotillaError {
    const last = this.lastError;
    const why = `within ${this.context.timeoutMs} ms${last === undefined ? '' : `; the last attempt: ${last.message}`}`;
    if (batch?.maybeProposed === true) return this.unknown(batch, `no answer ${why}`, last);
    const code = last?.retryable === true ? last.code : 'UNREACHABLE';
    return new FlotillaError(code, `not appended: no node accepted the events ${why}`, {
      cause: last,
      reason: code === last?.code ? last.reason : undefined,
      leader: last?.leader,
    });
  }

  private unknown(batch: Batch, why: string, cause: unknown): FlotillaError {
    return unknownOutcome(batch, this.sequencer.isNamed, why, cause);
  }

  private emptied(): void {
    this.deadline.clear();
    this.closing?.resolve();
  }
}
