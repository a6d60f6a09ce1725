import { LIMITS } from '../../../base/index.ts';
import type { JobFailure, StoredFailure } from '../../../state-machines/stream/index.ts';

/** A failed attempt, as its consumer or the loss of its lease reports it. */
export interface FailureReport extends Pick<JobFailure, 'attempt' | 'consumer'> {
  /** See `OpenEvent.jobCounter`. */
  readonly job: number;
  readonly message: string;
  readonly stack?: string | undefined;
}

const ELLIPSIS = '…';
const ENCODER = new TextEncoder();
const DECODER = new TextDecoder('utf-8', { ignoreBOM: true });
const buffer = new Uint8Array(LIMITS.jobErrorBytes);

export function storedFailureOf(report: FailureReport, generation: number, atMs: number): StoredFailure {
  const { attempt, consumer, stack } = report;
  const message = limited(report.message);
  const error = stack ? limited(`${message}\n${stack}`) : message;
  return { attempt, atMs, consumer, error, messageLength: message.length, generation };
}

/** Cuts a text between two characters. The result is a copy, so it does not keep a long text in memory. */
function limited(text: string): string {
  const { read, written } = ENCODER.encodeInto(text, buffer);
  if (read === text.length) return DECODER.decode(buffer.subarray(0, written));
  const cut = ENCODER.encodeInto(text, buffer.subarray(0, -Buffer.byteLength(ELLIPSIS)));
  return DECODER.decode(buffer.subarray(0, cut.written)) + ELLIPSIS;
}

/** Adds each failure whose message differs from the previous one, as long as the job has room for it. */
export function withDistinct(stored: readonly StoredFailure[], added: readonly StoredFailure[]): StoredFailure[] {
  const all = [...stored];
  for (const failure of added) {
    const last = all.at(-1);
    if (all.length < LIMITS.jobFailures && (last === undefined || messageOf(last) !== messageOf(failure)))
      all.push(failure);
  }
  return all;
}

export function messageOf({ error, messageLength }: StoredFailure): string {
  return error.slice(0, messageLength);
}
