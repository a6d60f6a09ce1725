import { FlotillaError, LIMITS } from '../../base/index.js';
import { MESSAGE_BYTES_MAX } from '../../rpc/index.js';
import { encodeMessage, failureToProto, proto } from '../../wire/index.js';
import type { ProduceCall, ProduceCallEvents } from './produce-call.js';

/** Leaves room for the other commands of a message. An oversized message would end the stream for all calls. */
const REQUEST_BYTES_MAX = MESSAGE_BYTES_MAX - LIMITS.messageSlackBytes;

/** The shared gRPC stream that carries a call. */
export interface ProduceCarrier {
  /** The calls with requests in flight. */
  readonly busy: Set<SharedProduceCall>;
  /** Queues the call for a turn to send. */
  enqueue(call: SharedProduceCall): void;
  end(call: SharedProduceCall): void;
}

/** A Produce call on a shared stream. Its window keeps the backlog of a slow event stream in the client. */
export class SharedProduceCall implements ProduceCall {
  readonly id: number;
  readonly events: ProduceCallEvents;
  private readonly carrier: ProduceCarrier;
  private readonly unsent: { readonly request: proto.ProduceRequest; readonly written: () => void }[] = [];
  /** The sizes of the requests in flight, by request id. */
  private readonly unanswered = new Map<string, number>();
  private unansweredBytes = 0;

  constructor(id: number, events: ProduceCallEvents, carrier: ProduceCarrier) {
    this.id = id;
    this.events = events;
    this.carrier = carrier;
  }

  get isCrowded(): boolean {
    return this.carrier.busy.size >= LIMITS.multiplexCrowdedCalls;
  }

  /** The approximate size of the next request. */
  get nextBytes(): number {
    return this.unsent[0]?.request.packed?.body.byteLength ?? 0;
  }

  send(request: proto.ProduceRequest, written: () => void): void {
    this.unsent.push({ request, written });
    this.enqueueIfReady();
  }

  close(): void {
    this.unsent.length = 0;
    this.carrier.end(this);
  }

  /** Encodes the next request for sending. */
  take(): { readonly bytes: Buffer; readonly written: () => void } | undefined {
    const next = this.unsent.shift();
    if (next === undefined) return undefined;
    const bytes = encodeMessage(proto.ProduceRequest, next.request);
    const { requestId } = next.request;
    if (bytes.byteLength > REQUEST_BYTES_MAX) {
      const message = `the batch of ${bytes.byteLength} bytes exceeds the limit of ${REQUEST_BYTES_MAX}`;
      const value = failureToProto(new FlotillaError('MESSAGE_TOO_LARGE', message));
      this.answered({ requestId, outcome: { $case: 'failure', value } });
      return undefined;
    }
    this.unanswered.set(requestId, bytes.byteLength);
    this.unansweredBytes += bytes.byteLength;
    this.carrier.busy.add(this);
    this.enqueueIfReady();
    return { bytes, written: next.written };
  }

  /** Called when the connection is not accepting data. Starts the producer's timeout, so that it tries another node. */
  stalled(): void {
    this.unsent[0]?.written();
  }

  answered(response: proto.ProduceResponse): void {
    this.unansweredBytes -= this.unanswered.get(response.requestId) ?? 0;
    this.unanswered.delete(response.requestId);
    if (this.unanswered.size === 0) this.carrier.busy.delete(this);
    this.enqueueIfReady();
    this.events.onResponse(response);
  }

  private enqueueIfReady(): void {
    if (this.unsent.length > 0 && this.unansweredBytes < LIMITS.multiplexProduceWindowBytes) this.carrier.enqueue(this);
  }
}
