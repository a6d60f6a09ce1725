// The web server of both applications: a page, a feed of events, and a form handler.
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import { json } from 'node:stream/consumers';

/**
 * @import { IncomingMessage, ServerResponse } from 'node:http'
 * @import { ClientOptions, Event, ReadOptions } from 'flotilla/client'
 * @typedef {{ port: number, flotilla: ClientOptions & { stream: string }, topics: string[] }} Config
 * @typedef {(request: IncomingMessage, response: ServerResponse) => unknown} Route
 * @typedef {(options: ReadOptions) => AsyncIterable<Event>} Follow
 * @typedef {Record<'topic' | 'title' | 'text' | 'articleId' | 'author', string>} Form
 * @typedef {(form: Form) => Promise<unknown>} Submit
 */

const BODY_BYTES = 64 * 1024;

export class InputError extends Error {}

/** @param {Partial<Form>} fields */
export function requireText(fields) {
  for (const [name, value] of Object.entries(fields))
    if (typeof value !== 'string' || value.trim() === '') throw new InputError(`${name} is required`);
  return fields;
}

/**
 * Resolves with the page's URL.
 * @param {{ port: number, topics: string[], path: string, page: URL, follow: Follow, submit: Submit }} site
 */
export async function serveSite({ port, topics, path, page, follow, submit }) {
  /** @type {Record<string, Route>} */
  const routes = {
    'GET /': (_, response) => response.writeHead(302, { location: path }).end(),
    [`GET ${path}`]: file(page, 'text/html'),
    'GET /page.js': file('page.js', 'text/javascript'),
    'GET /page.css': file('page.css', 'text/css'),
    'GET /topics': (_, response) => response.end(JSON.stringify(topics)),
    'GET /feed': (request, response) => sendFeed(follow, request, response),
    'POST /submit': async (request, response) => {
      await submit(await readForm(request));
      response.writeHead(204).end();
    },
  };
  /** @type {(...args: Parameters<Route>) => Promise<unknown>} */
  const handle = async (request, response) => {
    const route = routes[`${request.method} ${request.url?.split('?')[0]}`];
    return route ? route(request, response) : response.writeHead(404).end();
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
  return `http://127.0.0.1:${address.port}${path}`;
}

/**
 * @param {string | URL} name
 * @param {string} type
 * @returns {Route}
 */
function file(name, type) {
  return async (_, response) => {
    const content = await readFile(new URL(name, import.meta.url));
    response.writeHead(200, { 'content-type': type, 'content-security-policy': "default-src 'self'" }).end(content);
  };
}

/** @param {IncomingMessage} request */
async function readForm(request) {
  // Other sites cannot make a browser send this content type.
  const isAllowed =
    request.headers['content-type'] === 'application/json' && Number(request.headers['content-length']) <= BODY_BYTES;
  const form = isAllowed && (await json(request).catch(() => undefined));
  if (!form) throw new InputError(`send a JSON object of at most ${BODY_BYTES} bytes`);
  return /** @type {Form} */ (form);
}

/**
 * Server-sent events. A browser that reconnects sends the id of its last event, so it misses nothing.
 * @param {Follow} follow
 * @param {IncomingMessage} request
 * @param {ServerResponse} response
 */
async function sendFeed(follow, request, response) {
  const closed = new AbortController();
  const { signal } = closed;
  response.on('close', () => closed.abort());
  response.writeHead(200, { 'content-type': 'text/event-stream' }).flushHeaders();
  const startAfter = request.headers['last-event-id']?.toString();
  for await (const event of follow(startAfter ? { startAfter, signal } : { last: 200, signal })) {
    const { id, parentId, type } = event;
    const message = JSON.stringify({ id, parentId, type, data: event.text() });
    if (!response.write(`id: ${id}\ndata: ${message}\n\n`)) await once(response, 'drain', { signal });
  }
}
