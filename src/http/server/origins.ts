import type { IncomingHttpHeaders, IncomingMessage, ServerResponse } from 'node:http';
import { isIP, type Socket } from 'node:net';
import { FlotillaError } from '../../base/index.ts';
import { excerpt } from '../../event/index.ts';
import { forwardedHost } from './headers.ts';

/** How long a browser may cache a preflight response, in seconds. */
const PREFLIGHT_MAX_AGE_S = 600;

/** Enforces the CORS policy, which allows the node's own origin and those that an operator lists. */
export class Origins {
  private readonly allowed: readonly string[];
  private readonly isSecuredByProxy: boolean;

  constructor(named: readonly string[], isSecuredByProxy = false) {
    this.isSecuredByProxy = isSecuredByProxy;
    this.allowed = named;
  }

  /** Sets the CORS headers for an allowed origin. Returns true if the request was a preflight and has been handled. */
  applyCors({ method, headers }: IncomingMessage, response: ServerResponse): boolean {
    const { origin = '' } = headers;
    if (!this.allowed.includes(origin)) return false;
    response.setHeader('Access-Control-Allow-Origin', origin);
    response.setHeader('Access-Control-Expose-Headers', 'Retry-After');
    if (method !== 'OPTIONS' || headers['access-control-request-method'] === undefined) return false;
    response.writeHead(204, {
      'Access-Control-Allow-Methods': 'GET, POST, PATCH, DELETE',
      // Allow all requested headers, because routes ignore unknown ones and CloudEvents can have headers of any name.
      'Access-Control-Allow-Headers': headers['access-control-request-headers'] ?? '',
      'Access-Control-Max-Age': PREFLIGHT_MAX_AGE_S,
    });
    response.end();
    return true;
  }

  /** Protects the node from other websites. Throws PERMISSION_DENIED. */
  requireAllowed({ method, headers, socket }: IncomingMessage, isWebSocket: boolean): void {
    if (!this.isSecuredByProxy && isOpenToRebinding(headers.host, socket)) this.requireNamedHost(headers.host);
    // Browsers hide the response to a cross-origin read, but any page can open a WebSocket or send an empty POST.
    if (!isWebSocket && (method === 'GET' || method === 'HEAD')) return;
    const { origin } = headers;
    if (origin === undefined || this.allowed.includes(origin) || isOwnOrigin(origin, headers)) return;
    throw new FlotillaError(
      'PERMISSION_DENIED',
      `origin: cross-origin ${isWebSocket ? 'WebSocket connections' : 'requests'} must be allowed with --cors-origin`,
    );
  }

  /**
   * Throws PERMISSION_DENIED unless `Host` names an allowed origin. A reverse proxy may forward its own name in `Host`.
   */
  private requireNamedHost(host: string | undefined): void {
    const name = nameOf(host);
    if (this.allowed.some((origin) => URL.canParse(origin) && new URL(origin).hostname === name)) return;
    throw new FlotillaError(
      'PERMISSION_DENIED',
      `host: ${excerpt(name)} is not a name of this machine; connect to localhost or the node's address, ` +
        'or list the origin of a reverse proxy with --cors-origin',
    );
  }
}

/**
 * Whether a request comes from the node's own pages. Behind a proxy that rewrites `Host`, `Sec-Fetch-Site` or
 * `X-Forwarded-Host` identifies them. A page cannot set the former, and can set the latter only after a preflight that
 * it would fail.
 */
function isOwnOrigin(origin: string, headers: IncomingHttpHeaders): boolean {
  if (!/^https?:/.test(origin) || !URL.canParse(origin)) return false;
  if (headers['sec-fetch-site'] === 'same-origin') return true;
  const { protocol, host } = new URL(origin);
  return [headers.host, forwardedHost(headers)].some((own = '') => {
    const url = `${protocol}//${own}`;
    return URL.canParse(url) && new URL(url).host === host;
  });
}

const LOOPBACK = /^(?:::ffff:)?127\.|^::1$/;
/** Names that public DNS cannot serve. Docker and Podman containers reach their host by the two `.internal` names. */
const RESERVED_NAME = /\.localhost$|^host\.(?:docker|containers)\.internal$/;

/**
 * With DNS rebinding, a page points its own name at this machine and becomes same-origin, but `Host` still has that
 * name. A secured node needs no check, because the page has no credential.
 */
function isOpenToRebinding(host: string | undefined, socket: Socket): boolean {
  if ('encrypted' in socket || !LOOPBACK.test(socket.localAddress ?? '')) return false;
  const name = nameOf(host);
  return name.includes('.') && !RESERVED_NAME.test(name) && isIP(name) === 0;
}

function nameOf(host = ''): string {
  return host.replace(/:\d*$/, '').toLowerCase();
}
