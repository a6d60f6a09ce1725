import type { StoredEvent } from '../api/types.ts';
import { formatBytes } from '../ui/format.ts';

const PREVIEW_LENGTH = 200;

/** The part of an event that lists keep in memory. A non-durable event has no id. */
export interface EventRow {
  readonly id?: string;
  readonly timestamp: string;
  readonly occurredAt?: string;
  readonly metadata?: Readonly<Record<string, string>>;
  readonly namespace: string;
  readonly type?: string;
  readonly tags?: readonly string[];
  readonly deliverAt?: string;
  readonly preview: string;
}

export function rowOf(event: StoredEvent): EventRow {
  const { id, timestamp, occurredAt, metadata, namespace, type, tags, deliverAt, data = '', dataBase64 } = event;
  const preview = dataBase64 ? describeBinary(dataBase64) : shorten(data);
  return { id, timestamp, occurredAt, metadata, namespace, type, tags, deliverAt, preview };
}

function describeBinary(base64: string): string {
  const padding = base64.endsWith('==') ? 2 : Number(base64.endsWith('='));
  return `Binary, ${formatBytes((base64.length / 4) * 3 - padding)}`;
}

function shorten(text: string): string {
  // Copy the characters, because a slice would keep the whole payload in memory.
  return text.length <= PREVIEW_LENGTH ? text : [...text.slice(0, PREVIEW_LENGTH), '…'].join('');
}
