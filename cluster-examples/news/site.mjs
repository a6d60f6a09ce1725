// The web server of both applications: a page, a feed of events, and a form handler.
import { feed, file, form, InputError, serve } from '../shared/http.mjs';

/**
 * @import { ClientOptions, Event, ReadOptions } from 'flotilla/client'
 * @typedef {{ port: number, flotilla: ClientOptions & { stream: string }, topics: string[] }} Config
 * @typedef {(options: ReadOptions) => AsyncIterable<Event>} Follow
 * @typedef {Record<'topic' | 'title' | 'text' | 'articleId' | 'author', string>} Form
 * @typedef {(form: Form) => Promise<unknown>} Submit
 */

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
  const origin = await serve(port, {
    'GET /': (_, response) => response.writeHead(302, { location: path }).end(),
    [`GET ${path}`]: file(page, 'text/html'),
    'GET /page.js': file(new URL('page.js', import.meta.url), 'text/javascript'),
    'GET /page.css': file(new URL('page.css', import.meta.url), 'text/css'),
    'GET /topics': (_, response) => response.end(JSON.stringify(topics)),
    'GET /feed': feed(async function* ({ after, signal }) {
      for await (const event of follow(after ? { startAfter: after, signal } : { last: 200, signal })) {
        const { id, parentId, type } = event;
        yield { cursor: id, value: { id, parentId, type, data: event.text() } };
      }
    }),
    'POST /submit': form(submit),
  });
  return origin + path;
}
