import { SerialQueue } from '../../async/index.js';
import { FlotillaError, LIMITS, toFlotillaError, upgradeErrorFor } from '../../base/index.js';
import type { NewEvent } from '../../event/index.js';
import { packBody, proto } from '../../wire/index.js';
import { probeNode, withRetry } from '../connection/call-with-retry.js';
import type { ClientContext } from '../connection/client-context.js';
import { type CallOptions, signalOf } from '../connection/signals.js';
import type { Metadata } from '../options/metadata.js';
import { withDefaults } from './default-metadata.js';
import { checkCallSize, type EventInput, toNewEvents } from './event-input.js';
import { traceSend } from './send-span.js';

const EVENT = proto.EventServiceDefinition;

/**
 * Publishes non-durable events to current listeners. Calls are sent one at a time, which preserves their order.
 */
export class Publisher {
  private readonly context: ClientContext;
  private readonly queue = new SerialQueue();
  private waitingBytes = 0;

  constructor(context: ClientContext) {
    this.context = context;
  }

  /** Resolves with the number of nodes that accepted the events for a listener. */
  async publish(inputs: readonly EventInput[], options: CallOptions = {}, defaults?: Metadata): Promise<number> {
    const signal = signalOf(options);
    const own = toNewEvents(Array.isArray(inputs) ? inputs.map(withoutDurable) : inputs);
    const events = withDefaults(own, defaults);
    return await traceSend(this.context, events, (traced) => this.enqueue(traced, signal));
  }

  private async enqueue(events: readonly NewEvent[], signal: AbortSignal | undefined): Promise<number> {
    const bytes = checkCallSize(events);
    if (this.waitingBytes > 0 && this.waitingBytes + bytes > LIMITS.clientBufferBytes)
      throw new FlotillaError(
        'TOO_MANY_REQUESTS',
        'too many events are waiting to be published; await earlier calls first',
      );
    this.waitingBytes += bytes;
    const request = { stream: this.context.stream, events: [], packed: packBody(events) };
    const published = this.queue.run(() => this.send(request, signal));
    try {
      return await published;
    } finally {
      this.waitingBytes -= bytes;
    }
  }

  /** Waits for the call in flight. Calls still queued are cancelled. */
  async close(): Promise<void> {
    await this.queue.settled;
  }

  /** Retries only if the attempt definitely had no effect, so that no listener receives an event twice. */
  private send(request: proto.PublishRequest, signal: AbortSignal | undefined): Promise<number> {
    const { context } = this;
    return withRetry(context, { signal }, async (retry) => {
      // A publish to an unresponsive host would have an unknown outcome and could not be retried, so probe the host
      // first.
      if (!context.cluster.isPinned) await probeNode(context, retry, { signal });
      // A short timeout helps only if the next call can go to another node.
      const timeoutMs = context.hosts.all.length > 1 ? retry.writeTimeoutMs(TIMEOUT_FACTOR) : context.timeoutMs;
      // Unlike `callNode`, this lets the call finish while the client closes.
      const connection = context.pool.connection(retry.address, 'publishes');
      try {
        return (await connection.unaryOf(EVENT, 'publish', request, { timeoutMs, signal })).nodes;
      } catch (error) {
        context.pool.dropIfBroken(connection);
        throw upgradeErrorFor(toFlotillaError(error)) ?? error;
      }
    });
  }
}

/** `durable: false`, as the HTTP API spells it, is redundant here. */
function withoutDurable(input: EventInput): EventInput {
  return Object.hasOwn(input ?? {}, 'durable') ? Object.assign({}, input, { durable: undefined }) : input;
}

/**
 * The publish timeout as a multiple of the usual one, because the leader waits for unresponsive nodes. See
 * `LIMITS.nonDurableDeliveryMs`.
 */
const TIMEOUT_FACTOR = 3;
