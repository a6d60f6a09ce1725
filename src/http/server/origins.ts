import type { IncomingMessage, ServerResponse } from 'node:http';
import { FlotillaError } from '../../base/index.js';

/** How long a browser may remember what it was told of a call beforehand. */
const REMEMBERED_S = 600;

/** The servers whose pages may call: this one, and those that an operator names (CORS). */
export class Origins {
  private readonly named: readonly string[];

  constructor(named: readonly string[]) {
    this.named = named;
  }

  /**
   * Tells the browser of a page of a named server that this may read the answer. Returns true where it only asks
   * whether the page may make a call, and has its answer.
   */
  greet({ method, headers }: IncomingMessage, response: ServerResponse): boolean {
    const { origin = '' } = headers;
    if (!this.named.includes(origin)) return false;
    response.setHeader('Access-Control-Allow-Origin', origin);
    response.setHeader('Access-Control-Expose-Headers', 'Retry-After');
    if (method !== 'OPTIONS' || headers['access-control-request-method'] === undefined) return false;
    response.writeHead(204, {
      'Access-Control-Allow-Methods': 'GET, POST, PATCH, DELETE',
      // Routes look at what they know, and CloudEvents have headers of any name.
      'Access-Control-Allow-Headers': headers['access-control-request-headers'] ?? '',
      'Access-Control-Max-Age': REMEMBERED_S,
    });
    response.end();
    return true;
  }

  /** Whether a `Host` header names one of the allowed origins, as it does behind a proxy that forwards the header. */
  hasHost(host = ''): boolean {
    const name = host.replace(/:\d*$/, '').toLowerCase();
    return this.named.some((origin) => URL.canParse(origin) && new URL(origin).hostname === name);
  }

  /**
   * A browser lets any page open a WebSocket to any server, and only reports the page's origin. A page cannot add
   * headers to the handshake, so `X-Forwarded-Host` comes from a proxy.
   */
  requireForSocket({ origin, host, 'x-forwarded-host': forwarded }: IncomingMessage['headers']): void {
    const hosts = [host, forwarded?.toString().split(',')[0]?.trim()];
    const isOwn = origin === undefined || (URL.canParse(origin) && hosts.includes(new URL(origin).host));
    if (isOwn || this.named.includes(origin)) return;
    throw new FlotillaError(
      'PERMISSION_DENIED',
      'origin: cross-origin WebSocket connections must be allowed with --cors-origin',
    );
  }
}
