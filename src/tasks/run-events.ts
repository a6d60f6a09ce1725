/** The events of a run, as they are read and written. */
import { type RunName, runNamespace } from './layout.ts';

/** The part of a stored event that a run needs. */
export interface RunEvent {
  readonly id: string;
  readonly namespace: string;
  readonly type: string | undefined;
  readonly parentId: string | undefined;
  readonly timestamp: Date;
  readonly deliverAt: Date | undefined;
  readonly tags: readonly string[];
  readonly metadata: ReadonlyMap<string, string>;
  text(): string;
}

export interface NewRunEvent {
  readonly namespace: string;
  readonly type: string;
  /** JSON text, except in a `base`. */
  readonly data?: string | undefined;
  readonly contentType?: string | undefined;
  readonly tags?: readonly string[] | undefined;
  readonly metadata?: Readonly<Record<string, string>> | undefined;
  readonly deliverAt?: number | undefined;
  readonly delayMs?: number | undefined;
}

export function runEvent(name: RunName, type: string, value: unknown, tags: readonly string[]): NewRunEvent {
  const data = JSON.stringify(value);
  return { namespace: runNamespace(name), type, data, contentType: data && 'application/json', tags };
}

export function dataOf<Data>(event: RunEvent): Data {
  return JSON.parse(event.text());
}

/** Any program with `append` can write a start or a message. Returns undefined unless the data is JSON or empty. */
export function foreignData(event: RunEvent): { readonly value?: unknown; readonly length: number } | undefined {
  try {
    const text = event.text();
    return { value: text === '' ? undefined : JSON.parse(text), length: text.length };
  } catch {
    return undefined;
  }
}

/**
 * Returns the data of a worker's event, or undefined if it lacks a field that workers always write. An event that
 * somebody has written by hand then counts for nothing, instead of failing every listing of the task.
 */
export function workerData<Data>(event: RunEvent, field: keyof Data): Data | undefined {
  const data = foreignData(event)?.value as Data | undefined;
  return data?.[field] === undefined ? undefined : data;
}
