/** A `job-failures` record holds errors of one consumer group's jobs. Only the event index keeps track of them. */
import { asciiBytes, asciiText, ByteSink, ByteSource } from '../../../base/index.ts';
import { unknownContent } from '../../content.ts';

/** A failed attempt of a job. */
export interface JobFailure {
  readonly attempt: number;
  /** UTC milliseconds. */
  readonly atMs: number;
  /** The name or address of the consumer. */
  readonly consumer: string;
  /** The message, and then the stack trace. */
  readonly error: string;
}

export interface StoredFailure extends JobFailure {
  /** The part of `error` that is the message, in UTF-16 code units. */
  readonly messageLength: number;
  readonly generation: number;
}

/** The part of the record that applying it needs, and that a purge keeps. */
export interface FailuresHeader {
  /** See `groupKey`. */
  readonly group: string;
  readonly generation: number;
}

/** The counter of a job's event, and its encoded failures. */
export type FailedJob = readonly [counter: number, failures: Uint8Array];

const FORMAT = 1;

/** Each job may be listed only once. */
export function encodeFailuresRecord({ group, generation }: FailuresHeader, jobs: readonly FailedJob[]): Uint8Array {
  const sink = new ByteSink();
  sink.varint(FORMAT);
  sink.prefixed(asciiBytes(group));
  sink.varint(generation);
  for (const [counter, failures] of jobs) {
    sink.varint(counter);
    sink.prefixed(failures);
  }
  return sink.bytes;
}

export function failuresHeaderOf(payload: Uint8Array): FailuresHeader {
  return readHeader(new ByteSource(payload));
}

export function failedJobsIn(payload: Uint8Array): FailedJob[] {
  const source = new ByteSource(payload);
  readHeader(source);
  const jobs: FailedJob[] = [];
  while (!source.atEnd) jobs.push([source.varint(), source.prefixed()]);
  return jobs;
}

/** Returns undefined if the record has been purged already. */
export function withoutFailures(payload: Uint8Array): Uint8Array | undefined {
  const source = new ByteSource(payload);
  readHeader(source);
  return source.atEnd ? undefined : payload.subarray(0, source.position);
}

function readHeader(source: ByteSource): FailuresHeader {
  const format = source.varint();
  if (format !== FORMAT) throw unknownContent(`a job-failures record of format ${format}`);
  return { group: asciiText(source.prefixed()), generation: source.varint() };
}
