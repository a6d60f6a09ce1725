import type { Attributes, Context } from '@opentelemetry/api';
import { attributesOf, type Described, linksOf } from './span-details.ts';
import {
  endWithError,
  ROOT_CONTEXT,
  registeredTelemetry,
  SPAN_KIND,
  spanContextOf,
  type Telemetry,
} from './telemetry.ts';

type Stored = Described & { readonly id: string };

interface Delivered {
  readonly attempt: number;
  readonly event: Stored;
}

/** The context of each delivered event's process span. */
const PROCESSING = new WeakMap<object, Context>();

/** Runs a consumer group's handler in a process span that continues the producer's trace. */
export function traceDelivery(
  telemetry: Telemetry,
  { stream, group }: { readonly stream: string; readonly group: string },
  { event, attempt }: Delivered,
  handle: () => unknown,
): unknown {
  const attributes = {
    'messaging.consumer.group.name': group,
    'messaging.flotilla.delivery.attempt': attempt,
  };
  const parent = telemetry.extract(event.metadata);
  return traceProcess(telemetry, { stream, events: [event], attributes, parent }, (context) => {
    PROCESSING.set(event, context);
    return handle();
  });
}

/** If tracing is on, runs a projection's batch in a new trace that links to the producers of the batch. */
export function traceBatch(stream: string, name: string, events: readonly Stored[], handle: () => unknown): unknown {
  const telemetry = registeredTelemetry();
  if (telemetry === undefined) return handle();
  const attributes = { 'messaging.destination.subscription.name': name };
  return traceProcess(telemetry, { stream, events, attributes, parent: ROOT_CONTEXT }, handle);
}

/** Runs long-lived work outside the caller's span, whose trace would otherwise keep growing. */
export function outsideTrace<Result>(work: () => Result): Result {
  const telemetry = registeredTelemetry();
  return telemetry === undefined ? work() : telemetry.runIn(ROOT_CONTEXT, work);
}

/**
 * Returns the parent context for a send span. A `for await` loop cannot make the process span active, so an append that
 * responds to a delivery looks the span up by its event.
 */
export function parentOfSend({ active }: Telemetry, cause: object | undefined): Context {
  const processing = cause && PROCESSING.get(cause);
  if (processing === undefined) return active;
  return spanContextOf(active)?.traceId === spanContextOf(processing)?.traceId ? active : processing;
}

interface Processing {
  readonly stream: string;
  readonly events: readonly Stored[];
  readonly attributes: Attributes;
  readonly parent: Context;
}

/** Runs a handler in a process span. A synchronous handler stays synchronous. */
function traceProcess(telemetry: Telemetry, processing: Processing, handle: (context: Context) => unknown): unknown {
  const { stream, events, parent } = processing;
  const attributes = { ...attributesOf(events), ...processing.attributes };
  if (events.length === 1) attributes['messaging.message.id'] = events[0]?.id;
  const options = { kind: SPAN_KIND.consumer, attributes, links: linksOf(telemetry, events) };
  const [span, context] = telemetry.start('process', stream, options, parent);
  const succeed = (result: unknown): unknown => {
    span.end();
    return result;
  };
  const fail = (error: unknown): never => {
    endWithError(span, error);
    throw error;
  };
  return telemetry.runIn(context, () => {
    try {
      const result = handle(context);
      const isPending = typeof result === 'object' && result !== null && 'then' in result;
      return isPending ? Promise.resolve(result).then(succeed, fail) : succeed(result);
    } catch (error) {
      return fail(error);
    }
  });
}
