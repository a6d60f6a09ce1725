import { escapeControls } from '../../src/base/index.ts';
import type { Event } from '../../src/client/index.ts';
import type { Output } from '../io/output.ts';

/** How events are printed. */
export interface EventStyle {
  /** Prints each event as one line of JSON. */
  readonly json: boolean;
  readonly verbose: boolean;
}

/** Prints an event. Returns a promise for backpressure. */
export type Print = (event: Event) => Promise<void> | undefined;

export function printerFor({ json, verbose }: EventStyle, output: Output): Print {
  if (json) return (event) => output.write(`${JSON.stringify(event)}\n`);
  return (event) => {
    const { parentId, data } = event;
    const parent = parentId === undefined ? '' : `, Parent: ${parentId}`;
    const time = verbose ? `Timestamp: ${event.timestamp.toISOString()}\n` : '';
    const isDated = verbose && event.givenOccurrenceMs() !== undefined;
    const occurred = isDated ? `OccurredAt: ${event.occurredAt.toISOString()}\n` : '';
    const due = verbose && event.deliverAt ? `DeliverAt: ${event.deliverAt.toISOString()}\n` : '';
    const namespace = output.isTerminal ? escapeControls(event.namespace) : event.namespace;
    const tags = event.tags.length === 0 ? '' : `Tags: ${event.tags.join(', ')}\n`;
    const extras = `${output.isTerminal ? escapeControls(tags) : tags}${time}${occurred}${due}`;
    const head = `\nEventId: ${event.durable ? event.id : 'none'}${parent}\nNamespace: ${namespace}\n${extras}`;
    if (data.byteLength === 0) return output.write(head);
    if (output.isTerminal) return output.write(`${head}${escapeControls(event.text())}\n`);
    // Write the raw bytes, so that data that is not UTF-8 is preserved.
    output.collect(head);
    output.collect(data);
    return output.write('\n');
  };
}
