import { CoalescedTask } from '../../async/index.js';
import { FlotillaError, LIMITS, toFlotillaError } from '../../base/index.js';
import { CLUSTER_HEADER, type ClientDuplex, connectTimeoutError } from '../../rpc/index.js';
import { failureFromProto, type proto } from '../../wire/index.js';
import type { ProduceCall, ProduceCallEvents } from './produce-call.js';
import { type ProduceCarrier, SharedProduceCall } from './shared-produce-call.js';

type Stream = ClientDuplex<proto.MultiplexProduceRequest, proto.MultiplexProduceResponse>;

/** Call ids are 32-bit numbers. */
const LAST_CALL_ID = 2 ** 30;

/** A request that would take a message past this size starts the next one. */
const MESSAGE_BYTES = 512 * 1024;

/**
 * The client side of one MultiplexProduce stream. One message is written at a time, and the batches that arrive
 * meanwhile are sent together in the next message. Calls are served round-robin, one batch each.
 */
export class ProduceMultiplexer implements ProduceCarrier {
  readonly busy = new Set<SharedProduceCall>();
  private readonly address: string;
  private readonly stream: Stream;
  private readonly calls = new Map<number, SharedProduceCall>();
  /** Callbacks that settle `open`, for the calls that the node has not confirmed yet. */
  private readonly opening = new Map<number, (failure?: FlotillaError) => void>();
  /** Commands that open and end calls. They precede waiting batches. */
  private readonly control: proto.ProduceCommand[] = [];
  private readonly readyCalls = new Set<SharedProduceCall>();
  private readonly stallTimer: NodeJS.Timeout;
  /** The `written` callbacks of the batches in the message that is being written. */
  private writing: Map<number, () => void> | undefined;
  private lastId = 0;
  private readonly flushTask = new CoalescedTask(() => {
    if (this.writing === undefined) this.flush();
  });
  private state: 'open' | 'retired' | 'closed' = 'open';

  constructor(address: string, stream: Stream) {
    this.address = address;
    this.stream = stream;
    this.stallTimer = setInterval(() => this.reportStall(), LIMITS.clientOverdueMs).unref();
    // A starting node sends its cluster id only on a new stream.
    stream.onHeaders((header) => {
      if (header(CLUSTER_HEADER) === undefined) this.retire();
    });
  }

  get acceptsCalls(): boolean {
    return this.state === 'open' && this.lastId < LAST_CALL_ID;
  }

  /** Serves calls. Returns the failure that ended the stream, to be passed to `close`. */
  async run(): Promise<FlotillaError> {
    try {
      await this.stream.receive(({ answers }) => {
        for (const answer of answers) this.dispatch(answer);
      });
      return new FlotillaError('OUTCOME_UNKNOWN', `${this.address} ended the produce stream`);
    } catch (error) {
      return toFlotillaError(error);
    }
  }

  /** Resolves once the node has opened the call. If it rejects, no batch was sent. */
  open(timeoutMs: number, events: ProduceCallEvents): Promise<ProduceCall> {
    const call = new SharedProduceCall(++this.lastId, events, this);
    this.calls.set(call.id, call);
    this.control.push({ callId: call.id, action: { $case: 'open', value: {} } });
    this.scheduleFlush();
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => {
        settle(connectTimeoutError(this.address, timeoutMs));
        // Stop using this stream. Otherwise, retries would keep adding commands that it may never send.
        this.retire();
        call.close();
      }, timeoutMs);
      const settle = (failure?: FlotillaError): void => {
        clearTimeout(timer);
        this.opening.delete(call.id);
        if (failure === undefined) resolve(call);
        else reject(failure);
      };
      this.opening.set(call.id, settle);
    });
  }

  enqueue(call: SharedProduceCall): void {
    if (!this.calls.has(call.id)) return;
    this.readyCalls.add(call);
    this.scheduleFlush();
  }

  end(call: SharedProduceCall): void {
    if (!this.calls.has(call.id)) return;
    this.control.push({ callId: call.id, action: { $case: 'end', value: {} } });
    this.scheduleFlush();
    this.remove(call);
  }

  /** Ends the stream and fails its calls. */
  close(failure?: FlotillaError): void {
    if (this.state === 'closed') return;
    this.state = 'closed';
    clearInterval(this.stallTimer);
    this.stream.cancel();
    for (const call of this.calls.values()) this.finish(call, failure);
  }

  private retire(): void {
    if (this.state === 'open') this.state = 'retired';
  }

  private dispatch({ callId, content }: proto.ProduceAnswer): void {
    const call = this.calls.get(callId);
    if (call === undefined) return;
    if (content?.$case === 'response') call.answered(content.value);
    else if (content?.$case === 'opened') this.opening.get(callId)?.();
    else if (content?.$case === 'ended') {
      const { failure } = content.value;
      // Stop using this stream, because a node that is shutting down waits for its streams to end.
      if (failure?.code === 'SHUTTING_DOWN') this.retire();
      this.finish(call, failure && failureFromProto(failure));
    }
  }

  private finish(call: SharedProduceCall, failure: FlotillaError | undefined): void {
    this.remove(call);
    const settle = this.opening.get(call.id);
    if (settle === undefined) call.events.onEnd(failure);
    else settle(failure ?? new FlotillaError('UNREACHABLE', `${this.address} ended the produce stream`));
  }

  private remove(call: SharedProduceCall): void {
    this.calls.delete(call.id);
    this.readyCalls.delete(call);
    this.busy.delete(call);
    this.writing?.delete(call.id);
    if (this.calls.size === 0) this.close();
  }

  private scheduleFlush(): void {
    if (this.writing === undefined) this.flushTask.schedule();
  }

  private flush(): void {
    this.writing = undefined;
    if (this.state === 'closed' || this.control.length + this.readyCalls.size === 0) return;
    const writing = new Map<number, () => void>();
    this.writing = writing;
    const commands = this.control.splice(0, LIMITS.multiplexCommands);
    let bytes = 0;
    // A call with more batches rejoins the set, and so is visited again after the others.
    for (const call of this.readyCalls) {
      if (commands.length >= LIMITS.multiplexCommands || (bytes > 0 && bytes + call.nextBytes > MESSAGE_BYTES)) break;
      this.readyCalls.delete(call);
      const next = call.take();
      if (next === undefined) continue;
      commands.push({ callId: call.id, action: { $case: 'request', value: next.bytes } });
      writing.set(call.id, next.written);
      bytes += next.bytes.byteLength;
    }
    this.stallTimer.refresh();
    // Ignore the result, because `run` reports a broken stream.
    void this.stream.send({ commands }, () => {
      for (const written of writing.values()) written();
      this.flush();
    });
  }

  private reportStall(): void {
    if (this.writing === undefined) return;
    for (const call of this.readyCalls) call.stalled();
    // Start the response timeouts only if the message has several batches. A single large batch may just be slow to
    // upload.
    if (this.writing.size > 1) for (const written of this.writing.values()) written();
  }
}
