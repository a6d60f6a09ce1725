// The web server stores nothing. It forwards signals to a chat's run, and that run's progress to the page.

import { feed, file, form, InputError, serve } from '../shared/http.mjs';
import { agent } from './agent.mjs';

/**
 * Resolves with the page's URL.
 * @param {import('flotilla/client').FlotillaClient} client
 * @param {number} port
 */
export function serveChat(client, port) {
  const chats = client.task(agent);

  /** @param {{ chat: string, id: string, text: string }} message */
  async function sendMessage({ chat, id, text }) {
    const isSent = await chats.get(chat).send('message', text, { id, start: { input: [] } });
    if (!isSent) throw new InputError('This chat has failed or was cancelled. Start a new one.');
  }

  /**
   * The call is the signal's id, so only the first answer to a question counts.
   * @param {{ chat: string, call: string, isApproved: boolean }} answer
   */
  async function sendApproval({ chat, call, isApproved }) {
    await chats.get(chat).send('approval', { call, isApproved }, { id: call });
  }

  return serve(port, {
    'GET /': file(new URL('page.html', import.meta.url), 'text/html'),
    'GET /page.js': file(new URL('page.js', import.meta.url), 'text/javascript'),
    'GET /page.css': file(new URL('page.css', import.meta.url), 'text/css'),
    // Before the first message, there is no run. The feed then ends, and the browser reconnects.
    'GET /feed': feed(({ query, after, signal }) => chats.get(query.get('chat') ?? '').progress({ after, signal })),
    'POST /message': form(sendMessage),
    'POST /approval': form(sendApproval),
  });
}
