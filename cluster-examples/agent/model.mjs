import { setTimeout as sleep } from 'node:timers/promises';

/**
 * @typedef {{ role: string, text: string }} Line The role is `user`, `agent` or `tool`.
 * @typedef {{ text: string, call?: import('./tools.mjs').Call }} Reply
 */

const TOKEN_MS = 120;

/**
 * Replace this function with a call of your language model. If the reply has a `call`, the agent uses that tool, adds
 * its result to the history, and calls the model again.
 * @param {Line[]} history
 * @param {AbortSignal} signal
 * @param {(token: string) => Promise<void>} onToken
 * @returns {Promise<Reply>}
 */
export async function model(history, signal, onToken) {
  const reply = scriptedReply(/** @type {Line} */ (history.at(-1)));
  for (const token of reply.text.split(/(?<= )/)) {
    await sleep(TOKEN_MS, undefined, { signal });
    await onToken(token);
  }
  return reply;
}

/**
 * @param {Line} line
 * @returns {Reply}
 */
function scriptedReply({ role, text }) {
  if (role === 'tool' && text === 'Refused') return { text: 'The refund was not approved, so I have changed nothing.' };
  if (role === 'tool') return { text: `${text}. Is there anything else that I can do for you today?` };
  const order = /\d+/.exec(text)?.[0];
  if (order === undefined) return { text: `You wrote "${text}". I can look up or refund an order, given its number.` };
  if (/refund/i.test(text)) return { text: 'A refund needs an approval.', call: { tool: 'refund', order } };
  return { text: 'Let me check.', call: { tool: 'lookUp', order } };
}
