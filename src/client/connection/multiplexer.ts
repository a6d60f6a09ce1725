import { CoalescedTask } from '../../async/index.js';
import { FlotillaError, LIMITS, toFlotillaError } from '../../base/index.js';
import { type ClientDuplex, responseTimeoutError } from '../../rpc/index.js';
import { failureFromProto, type proto } from '../../wire/index.js';
import { CallBacklog } from './call-backlog.js';
import { type CallCarrier, MultiplexedCall, type MultiplexedCallOptions } from './multiplexed-call.js';

type Stream = ClientDuplex<proto.MultiplexRequest, proto.MultiplexResponse>;

/** Call ids are 32-bit numbers. */
const LAST_CALL_ID = 2 ** 30;

/** The client side of one Multiplex stream. Commands issued in one event loop turn share a message. */
export class Multiplexer implements CallCarrier {
  private readonly address: string;
  private readonly stream: Stream;
  private readonly calls = new Set<MultiplexedCall>();
  private readonly sent = new Map<number, MultiplexedCall>();
  private readonly backlog = new CallBacklog();
  /** Timeouts of the calls that have been sent and have no response yet. */
  private readonly unanswered = new Map<number, NodeJS.Timeout>();
  private readonly commands: proto.CallCommand[] = [];
  private readonly idleTimer: NodeJS.Timeout;
  private blockedTimer: NodeJS.Timeout | undefined;
  private lastId = 0;
  private isWritable = false;
  private readonly flushTask = new CoalescedTask(() => {
    if (this.isWritable && !this.isClosed) this.flush();
  });
  private isRetired = false;
  private isClosed = false;

  constructor(address: string, stream: Stream) {
    this.address = address;
    this.stream = stream;
    this.idleTimer = setTimeout(() => this.closeIfIdle(), LIMITS.multiplexIdleMs).unref();
  }

  get acceptsCalls(): boolean {
    return !this.isClosed && !this.isRetired && this.lastId < LAST_CALL_ID;
  }

  /** Serves calls once `connected` resolves. Returns the failure that ended the stream, to be passed to `close`. */
  async run(connected: Promise<void>): Promise<FlotillaError> {
    try {
      await connected;
      this.resume();
      await this.stream.receive(({ answers }) => {
        for (const answer of answers) this.dispatch(answer);
      });
      return new FlotillaError('UNREACHABLE', `${this.address} ended the read`);
    } catch (error) {
      return toFlotillaError(error);
    }
  }

  start(terms: MultiplexedCallOptions): MultiplexedCall {
    const call = new MultiplexedCall(terms, this);
    if (!this.backlog.push(call))
      throw new FlotillaError('TOO_MANY_REQUESTS', 'too many reads are waiting; await some before starting more');
    this.calls.add(call);
    this.flushTask.schedule();
    return call;
  }

  addCredit({ id }: MultiplexedCall, creditBytes: number): void {
    this.commands.push({ callId: id, action: undefined, creditBytes });
    this.flushTask.schedule();
  }

  cancel(call: MultiplexedCall): void {
    if (call.id > 0) {
      this.commands.push({ callId: call.id, action: { $case: 'cancel', value: {} }, creditBytes: 0 });
      this.flushTask.schedule();
    }
    this.clearTimeoutOf(call);
    this.remove(call);
  }

  /** Ends the stream and fails its calls. */
  close(failure?: FlotillaError): void {
    if (this.isClosed) return;
    this.isClosed = true;
    clearTimeout(this.idleTimer);
    clearTimeout(this.blockedTimer);
    for (const timer of this.unanswered.values()) clearTimeout(timer);
    for (const call of this.calls) call.end(failure);
    this.calls.clear();
    this.sent.clear();
    this.stream.cancel();
  }

  private dispatch({ callId, response, done, failure }: proto.CallAnswer): void {
    const call = this.sent.get(callId);
    if (call === undefined) return;
    this.clearTimeoutOf(call);
    if (response.byteLength > 0) call.push(response);
    if (!done) return;
    // Stop using this gRPC stream. A node that is shutting down waits for its streams to end, and a node that is
    // starting sends its cluster id only on a new stream.
    if (failure?.code === 'SHUTTING_DOWN' || failure?.code === 'NOT_READY') this.isRetired = true;
    call.end(failure && failureFromProto(failure));
    this.remove(call);
  }

  private clearTimeoutOf({ id, stream }: MultiplexedCall): void {
    clearTimeout(this.unanswered.get(id));
    if (!this.unanswered.delete(id)) return;
    this.backlog.settled(stream);
    if (this.backlog.length > 0) this.flushTask.schedule();
  }

  private remove(call: MultiplexedCall): void {
    this.calls.delete(call);
    this.sent.delete(call.id);
    if (this.isRetired) this.closeIfIdle();
    else if (this.calls.size === 0) this.idleTimer.refresh();
  }

  private closeIfIdle(): void {
    if (this.calls.size === 0) this.close();
  }

  /**
   * Fails a call that has timed out, and the queued calls for the same event stream. They then move to another node
   * together instead of timing out in waves.
   */
  private timeOut(call: MultiplexedCall): void {
    const failure = responseTimeoutError(this.address, call.terms.timeoutMs);
    // Calls added to a stream that is not writable would never be sent, and so never time out.
    if (!this.isWritable) this.isRetired = true;
    call.cancel(failure);
    for (const waiting of this.backlog.drain(this.isWritable ? call.stream : undefined)) waiting.cancel(failure);
  }

  /** Queued calls have no timeout. They rely on that of a sent call, or on this one if none awaits a response. */
  private timeOutBlocked(): void {
    if (this.unanswered.size > 0) {
      this.blockedTimer?.refresh();
      return;
    }
    this.isRetired = true;
    const failure = new FlotillaError('DEADLINE_EXCEEDED', `${this.address} is not reading requests`);
    for (const waiting of this.backlog.drain(undefined)) waiting.cancel(failure);
  }

  private resume(): void {
    clearTimeout(this.blockedTimer);
    this.isWritable = true;
    this.flushTask.schedule();
  }

  private flush(): void {
    this.backlog.release((call) => {
      if (!this.calls.has(call)) return false;
      call.id = ++this.lastId;
      const { action, windowBytes, timeoutMs } = call.terms;
      const timer = setTimeout(() => this.timeOut(call), timeoutMs);
      this.sent.set(call.id, call);
      this.unanswered.set(call.id, timer);
      this.commands.push({ callId: call.id, action, creditBytes: windowBytes });
      return true;
    });
    while (this.isWritable && this.commands.length > 0) {
      const blocked = this.stream.send({ commands: this.commands.splice(0, LIMITS.multiplexCommands) });
      this.isWritable = blocked === undefined;
      // Ignore the error, because `run` reports a broken stream.
      blocked?.then(() => this.resume()).catch(() => undefined);
    }
    if (!this.isWritable) this.blockedTimer = setTimeout(() => this.timeOutBlocked(), LIMITS.clientOverdueMs);
  }
}
