import { escapeControls } from '../../src/base/index.js';
import type { Event } from '../../src/client/index.js';
import type { Output } from '../io/output.js';

/** How events are printed. */
export interface EventStyle {
  /** Each as JSON on a line. */
  readonly json: boolean;
  readonly verbose: boolean;
}

/** A promise where the output's pace must be waited for. */
export type Print = (event: Event) => Promise<void> | undefined;

export function printerFor({ json, verbose }: EventStyle, output: Output): Print {
  if (json) return (event) => output.write(`${JSON.stringify(event)}\n`);
  return (event) => {
    const { parentId, data } = event;
    const parent = parentId === undefined ? '' : `, Parent: ${parentId}`;
    const time = verbose ? `Timestamp: ${event.timestamp.toISOString()}\n` : '';
    const due = verbose && event.deliverAt ? `DeliverAt: ${event.deliverAt.toISOString()}\n` : '';
    const namespace = output.isTerminal ? escapeControls(event.namespace) : event.namespace;
    const head = `\nEventId: ${event.durable ? event.id : 'none'}${parent}\nNamespace: ${namespace}\n${time}${due}`;
    if (data.byteLength === 0) return output.write(head);
    if (output.isTerminal) return output.write(`${head}${escapeControls(event.text())}\n`);
    // The bytes themselves: what is no UTF-8 arrives unharmed too.
    output.collect(head);
    output.collect(data);
    return output.write('\n');
  };
}
