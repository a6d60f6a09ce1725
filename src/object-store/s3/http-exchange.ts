import type { IncomingHttpHeaders, IncomingMessage } from 'node:http';
import { nameLookups } from '../../blocking-io/index.ts';

export interface HttpRequest {
  readonly method: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Buffer | string | undefined;
  readonly signal: AbortSignal | undefined;
  /** How long the connection may be silent. A slow transfer has no deadline, because a retry would not be faster. */
  readonly idleMs: number;
}

export interface HttpResponse {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
}

const RESPONSE_BYTES_MAX = 1024 ** 3;

/** Sends one request. Unlike `fetch`, it does not copy the body, and it can time out on silence. */
export async function exchange(url: URL, options: HttpRequest): Promise<HttpResponse> {
  const { method, headers, body, signal, idleMs } = options;
  const { request } = url.protocol === 'https:' ? await import('node:https') : await import('node:http');
  const ended = new AbortController();
  const lookup = nameLookups.forSocket(ended.signal);
  const outgoing = request(url, { method, headers, timeout: idleMs, lookup, signal });
  try {
    return await new Promise((resolve, reject) => {
      outgoing.on('error', reject);
      outgoing.on('timeout', () => {
        const isLookingUp = nameLookups.share.isWaiting(ended.signal);
        const what = isLookingUp ? 'the lookup of the host name did not finish' : 'no response';
        outgoing.destroy(new Error(`${what} within ${idleMs} ms`));
      });
      outgoing.on('response', (incoming) => responseOf(incoming).then(resolve, reject));
      outgoing.end(body);
    });
  } finally {
    // A server may refuse a request without reading its body.
    if (!outgoing.writableFinished) outgoing.destroy();
    ended.abort();
  }
}

async function responseOf(incoming: IncomingMessage): Promise<HttpResponse> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of incoming as AsyncIterable<Buffer>) {
    bytes += chunk.byteLength;
    if (bytes > RESPONSE_BYTES_MAX) throw new Error(`the response exceeds ${RESPONSE_BYTES_MAX} bytes`);
    chunks.push(chunk);
  }
  return { status: incoming.statusCode ?? 0, headers: incoming.headers, body: Buffer.concat(chunks) };
}
