import type { Attributes, Link } from '@opentelemetry/api';
import type { NewEvent } from '../../event/index.ts';
import { spanContextOf, type Telemetry } from './telemetry.ts';

/** The OpenTelemetry SDK's default limit on links per span. */
const LINKS_MAX = 128;

export type Described = Pick<NewEvent, 'namespace' | 'type' | 'metadata'>;

export function attributesOf(events: readonly Described[]): Attributes {
  const [event] = events;
  if (event === undefined || events.length > 1) return { 'messaging.batch.message_count': events.length };
  const { namespace, type } = event;
  return { 'messaging.flotilla.namespace': namespace, ...(type ? { 'messaging.flotilla.event.type': type } : {}) };
}

/** Links to the distinct spans whose context the events carry. */
export function linksOf(telemetry: Telemetry, events: readonly Described[]): Link[] {
  const links = new Map<string, Link>();
  for (const { metadata } of events) {
    const context = spanContextOf(telemetry.extract(metadata));
    if (context !== undefined && links.set(context.spanId, { context }).size === LINKS_MAX) break;
  }
  return [...links.values()];
}
