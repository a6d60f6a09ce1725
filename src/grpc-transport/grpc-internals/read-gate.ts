import type { ClientReadableStream } from '@grpc/grpc-js';

/**
 * Lets `gate` decide when a response stream fetches its next message. Relies on grpc-js fetching exactly one message
 * for each call of `_read`.
 */
export function gateReads(stream: ClientReadableStream<unknown>, gate: (fetchNext: () => void) => void): void {
  const read = stream._read.bind(stream);
  stream._read = (size) => gate(() => read(size));
}
