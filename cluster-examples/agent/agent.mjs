import { defineTask } from 'flotilla/client';
import { z } from 'zod';
import { model } from './model.mjs';
import { toolFor } from './tools.mjs';

export const agent = defineTask('agent', {
  input: z.array(z.object({ role: z.string(), text: z.string() })),
  signals: { message: z.string().min(1).max(2000), approval: z.object({ call: z.string(), isApproved: z.boolean() }) },
  ackTimeoutMs: 5000,
});

/**
 * Answers one message, and restarts with the recent history.
 * @import { Steps } from 'flotilla/client'
 * @import { Line } from './model.mjs'
 * @param {Line[]} history
 * @param {Steps<{ message: string, approval: { call: string, isApproved: boolean } }, Line[]>} step
 */
export async function converse(history, step) {
  let line = { role: 'user', text: await step.waitFor('message') };
  for (let round = 0; ; round++) {
    history.push(line);
    await step.progress(line);
    const reply = await step.run(`reply-${round}`, async ({ idempotencyKey: id, signal }) => {
      await step.progress({ id, role: 'agent', text: '' });
      return { id, ...(await model(history, signal, (token) => step.progress({ id, token }))) };
    });
    history.push({ role: 'agent', text: reply.text });
    if (reply.call === undefined) return step.restart(history.slice(-40));
    const { question, use } = toolFor(reply.call);
    let answer = { call: '', isApproved: !question };
    if (question) {
      await step.progress({ role: 'question', text: question, call: reply.id });
      while (answer.call !== reply.id) answer = await step.waitFor('approval');
    }
    line = { role: 'tool', text: answer.isApproved ? await step.run(`tool-${round}`, use) : 'Refused' };
  }
}
