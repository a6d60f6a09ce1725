// A small web server: files, JSON requests and server-sent events.
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import { json } from 'node:stream/consumers';

/**
 * @import { IncomingMessage, ServerResponse } from 'node:http'
 * @typedef {(request: IncomingMessage, response: ServerResponse, query: URLSearchParams) => unknown} Route
 */

const BODY_BYTES = 64 * 1024;

export class InputError extends Error {}

/**
 * Resolves with the server's URL.
 * @param {number} port
 * @param {Record<string, Route>} routes Each key is a method and a path, such as `GET /feed`.
 */
export async function serve(port, routes) {
  /** @type {(request: IncomingMessage, response: ServerResponse) => Promise<unknown>} */
  const handle = async (request, response) => {
    const [path, query] = request.url?.split('?') ?? [];
    const route = routes[`${request.method} ${path}`];
    return route ? route(request, response, new URLSearchParams(query)) : response.writeHead(404).end();
  };
  const server = createServer((request, response) => {
    handle(request, response).catch((error) => {
      if (response.headersSent) return response.end();
      const isInput = error instanceof InputError || ['INVALID_ARGUMENT', 'NOT_FOUND'].includes(error.code);
      return response.writeHead(isInput ? 400 : 503, { 'content-type': 'text/plain' }).end(error.message);
    });
  });
  await once(server.listen(port, '127.0.0.1'), 'listening');
  const address = /** @type {import('node:net').AddressInfo} */ (server.address());
  return `http://127.0.0.1:${address.port}`;
}

/**
 * @param {URL} url
 * @param {string} type
 * @returns {Route}
 */
export function file(url, type) {
  return async (_, response) => {
    const content = await readFile(url);
    response.writeHead(200, { 'content-type': type, 'content-security-policy': "default-src 'self'" }).end(content);
  };
}

/**
 * Passes the request's JSON body to `submit`.
 * @template Form
 * @param {(form: Form) => Promise<unknown>} submit
 * @returns {Route}
 */
export function form(submit) {
  return async (request, response) => {
    // Other sites cannot make a browser send this content type.
    const isAllowed =
      request.headers['content-type'] === 'application/json' && Number(request.headers['content-length']) <= BODY_BYTES;
    const body = isAllowed && (await json(request).catch(() => undefined));
    if (!body) throw new InputError(`send a JSON object of at most ${BODY_BYTES} bytes`);
    await submit(/** @type {Form} */ (body));
    response.writeHead(204).end();
  };
}

/**
 * Server-sent events. A browser that reconnects sends the cursor of its last value, so it misses nothing.
 * @typedef {{ after: string | undefined, signal: AbortSignal, query: URLSearchParams }} FeedRequest
 * @param {(request: FeedRequest) => AsyncIterable<{ cursor: string, value: unknown }>} follow
 * @returns {Route}
 */
export function feed(follow) {
  return async (request, response, query) => {
    const closed = new AbortController();
    const { signal } = closed;
    response.on('close', () => closed.abort());
    response.writeHead(200, { 'content-type': 'text/event-stream' }).write('retry: 500\n\n');
    const after = request.headers['last-event-id']?.toString();
    for await (const { cursor, value } of follow({ after, signal, query }))
      if (!response.write(`id: ${cursor}\ndata: ${JSON.stringify(value)}\n\n`))
        await once(response, 'drain', { signal });
  };
}
