import assert from 'node:assert/strict';
import { once } from 'node:events';
import { get } from 'node:http';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { WebhookConnections } from '../../src/webhook/webhook-connections.ts';
import { Receiver } from '../support/clients/receiver.ts';

test('active and idle sockets stay within the limit, however many webhooks and targets there are', async (t) => {
  const receivers = await Promise.all(Array.from({ length: 20 }, () => Receiver.start()));
  t.after(() => Promise.all(receivers.map((receiver) => receiver.stop())));
  const connections = new WebhookConnections(8);
  const agent = connections.agents.http;
  const openIn = (sockets: typeof agent.sockets): number =>
    Object.values(sockets)
      .flat()
      .filter((socket) => socket?.destroyed === false).length;
  const send = async (url: string): Promise<void> => {
    const [response] = await once(get(url, { agent }), 'response');
    assert.ok(openIn(agent.sockets) + openIn(agent.freeSockets) <= 8);
    await text(response);
  };
  await Promise.all(receivers.map(({ url }) => connections.run(url, () => send(url))));
  assert.equal(openIn(agent.freeSockets), 2);
});
