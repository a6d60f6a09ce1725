import { ServerResponse, STATUS_CODES } from 'node:http';
import type { Duplex } from 'node:stream';
import { LIMITS } from '../../base/index.ts';
import { PROBLEM_TYPE, problemText } from './problem.ts';

/** The errors to which Node.js responds with a status other than 400. */
const STATUSES: Readonly<Record<string, number>> = {
  ERR_HTTP_REQUEST_TIMEOUT: 408,
  HPE_CHUNK_EXTENSIONS_OVERFLOW: 413,
  HPE_HEADER_OVERFLOW: 431,
};

/**
 * Rejects a request that Node.js could not read. A `clientError` listener disables the default handling of all such
 * errors, so this one reproduces it, and adds a body only to status 431.
 */
export function handleClientError(error: NodeJS.ErrnoException, socket: Duplex): void {
  // Writing into a response that has started would corrupt it. Node.js has no public way to get a socket's response.
  const current: unknown = Reflect.get(socket, '_httpMessage');
  const isResponding = current instanceof ServerResponse && current.headersSent;
  if (socket.writable && !isResponding) socket.write(rawResponse(STATUSES[error.code ?? ''] ?? 400));
  socket.destroy(error);
}

function rawResponse(status: number): string {
  const head = `HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\nConnection: close`;
  if (status !== 431) return `${head}\r\n\r\n`;
  const body = problemText({
    status,
    code: 'MESSAGE_TOO_LARGE',
    detail:
      `the URL and headers exceed the limit of ${LIMITS.httpHeaderBytes} bytes; ` +
      'shorten them, or send a large query through the client or gRPC',
  });
  return [
    head,
    `Content-Type: ${PROBLEM_TYPE}`,
    `Content-Length: ${Buffer.byteLength(body)}`,
    'Cache-Control: no-store',
    'X-Content-Type-Options: nosniff',
    '',
    body,
  ].join('\r\n');
}
