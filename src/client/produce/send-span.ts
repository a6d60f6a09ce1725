import { LIMITS } from '../../base/index.ts';
import { checkAttributes, type NewEvent } from '../../event/index.ts';
import { parentOfSend } from '../tracing/process-span.ts';
import { attributesOf, linksOf } from '../tracing/span-details.ts';
import { type Carrier, endWithError, registeredTelemetry, SPAN_KIND, type Telemetry } from '../tracing/telemetry.ts';
import { checkCallSize } from './event-input.ts';
import { Receipt } from './receipt.ts';
import type { UnresolvedSends } from './unresolved-sends.ts';

interface Sending {
  readonly stream: string;
  /** The event being responded to. */
  readonly cause?: object | undefined;
  /** Whether the caller may ask for {@link tracedEventsOf}. */
  readonly keepsEvents?: boolean;
  /** Set for a named producer. */
  readonly unresolved?: UnresolvedSends | undefined;
}

type Send<Result> = (events: readonly NewEvent[]) => Promise<Result>;

const TRACED = new WeakMap<Receipt, readonly NewEvent[]>();

/** The events of a receipt as they were sent, with their trace context. Undefined if tracing was off. */
export function tracedEventsOf(receipt: Receipt): readonly NewEvent[] | undefined {
  return TRACED.get(receipt);
}

/** Calls `send` synchronously. If tracing is on, records a span and adds its context to the events. */
export function traceSend<Result>(sending: Sending, events: readonly NewEvent[], send: Send<Result>): Promise<Result> {
  const telemetry = registeredTelemetry();
  return telemetry === undefined ? send(events) : sendInSpan(telemetry, sending, events, send);
}

/** The span is never made active, because connections and timers that this call starts would inherit it. */
async function sendInSpan<Result>(
  telemetry: Telemetry,
  { stream, cause, unresolved, keepsEvents }: Sending,
  events: readonly NewEvent[],
  send: Send<Result>,
): Promise<Result> {
  const kind = events.every(hasContext) ? SPAN_KIND.client : SPAN_KIND.producer;
  const options = { kind, attributes: attributesOf(events), links: linksOf(telemetry, events) };
  const [span, context] = telemetry.start('send', stream, options, parentOfSend(telemetry, cause));
  let sent = events;
  const sendWith = (carrier: Carrier): Promise<Result> => {
    sent = withContext(events, carrier);
    return send(sent);
  };
  try {
    const carrier = telemetry.inject(context);
    const result = await (unresolved?.send(events, carrier, sendWith) ?? sendWith(carrier));
    if (result instanceof Receipt && result.count === 1) span.setAttribute('messaging.message.id', result.id);
    if (result instanceof Receipt && keepsEvents) TRACED.set(result, sent);
    span.end();
    return result;
  } catch (error) {
    endWithError(span, error);
    throw error;
  }
}

function hasContext({ metadata }: NewEvent): boolean {
  return metadata?.has('traceparent') === true;
}

/** Tracing must not make an append fail, so context that would exceed a limit is left out. */
function withContext(events: readonly NewEvent[], carrier: Carrier): readonly NewEvent[] {
  if (carrier.size === 0) return events;
  const minimal = new Map([...carrier].filter(([key]) => key === 'traceparent'));
  const traced = events.map((event) =>
    hasContext(event) ? event : (extended(event, carrier) ?? extended(event, minimal) ?? event),
  );
  const pairs = traced.reduce((sum, { metadata }) => sum + (metadata?.size ?? 0), 0);
  return pairs <= LIMITS.metadataPairsPerBatch && passes(() => checkCallSize(traced)) ? traced : events;
}

function extended(event: NewEvent, carrier: Carrier): NewEvent | undefined {
  const metadata = event.metadata === undefined ? carrier : new Map([...carrier, ...event.metadata]);
  const traced = { ...event, metadata };
  return passes(() => checkAttributes(traced, 'event')) ? traced : undefined;
}

function passes(check: () => unknown): boolean {
  try {
    check();
    return true;
  } catch {
    return false;
  }
}
