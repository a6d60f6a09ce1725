/** Chats in a store that is restored from its backup. The in-memory cluster of the models cannot be restored. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { defineTask } from '../../src/client/index.ts';
import { restoreFrom } from '../../src/offline/index.ts';
import { ifRemoved } from '../../src/tasks/index.ts';
import { backupFixture, untilBackedUp } from '../features/backup/fixture.ts';
import { until } from '../support/until.ts';

const CHAT = defineTask('chat');
/** The lengths of replies: a record that stays whole, one that has a base, and one above an event. */
const LENGTHS = { small: 10, large: 20_000, huge: 400_000 };
const TURNS_PER_CYCLE = 5;

/** Runs a worker until `body` has ended. */
async function withWorker(client, calls, body) {
  const handler = async ({ id }, step) => {
    for (let turn = 0; turn < TURNS_PER_CYCLE; turn++) {
      const text = await step.waitFor('message');
      if (text === 'bye') return turn;
      const expected = text.padEnd(LENGTHS[id], '~');
      const reply = await step.run(`reply-${turn}`, () => {
        calls[id].push(text);
        return expected;
      });
      if (reply !== expected) return 'damaged';
      await step.progress(text);
    }
    return step.restart({ id });
  };
  const stopping = new AbortController();
  const working = client.task(CHAT).work(handler, { signal: stopping.signal });
  try {
    return await body();
  } finally {
    stopping.abort();
    await working;
  }
}

function eachChat(client, action) {
  return Promise.all(Object.keys(LENGTHS).map((id) => action(client.task(CHAT).get(id))));
}

async function send(run, texts: string): Promise<void> {
  for (const text of texts.split(' '))
    assert.equal(await run.send('message', text, { id: text, start: { input: { id: run.id } } }), true);
}

function untilReplied(run, text: string) {
  return until(`${run.id} has replied to ${text}`, async () => {
    const { state, progress } = await run.info();
    return state === 'waiting' && progress === text;
  });
}

function eventsOf(client, filter = {}) {
  const read = () => Array.fromAsync(client.read({ glob: '/_tasks/**/*', ...filter })).catch(ifRemoved(read));
  return read();
}

test('chats handle each message once through retention and two restores, and then expire', async (context) => {
  const fixture = backupFixture(context);
  const calls = { small: [], large: [], huge: [] };
  let store = await fixture.open({}, { actorId: 1 });
  const restore = async (name: string) => {
    await untilBackedUp(store.client);
    await store.close();
    const dataDir = fixture.path(name);
    await restoreFrom({ backupDirectory: fixture.url, dataDir, actor: 1, replace: true });
    store = await fixture.open({}, { dataDir, actorId: 1 });
  };
  const converse = (texts: string, last: string) =>
    withWorker(store.client, calls, () =>
      eachChat(store.client, (run) => send(run, texts).then(() => untilReplied(run, last))),
    );
  /** Afterwards, only the bases have the replies. */
  const expireSteps = () =>
    withWorker(store.client, calls, () =>
      until(
        'retention has deleted the steps',
        async () => (await eventsOf(store.client, { types: ['step'] })).length === 0,
      ),
    );

  await store.client.setStream({ maxAgeMs: 3000 });
  await converse('a b c', 'c');
  await expireSteps();
  await eachChat(store.client, (run) => send(run, 'd'));
  await restore('first');

  // The bases are now from before the restore, and the newer records that name them from after it.
  await converse('d', 'd');
  await expireSteps();
  await store.client.setStream({ maxAgeMs: 3_600_000 });
  await converse('e f', 'f');
  const updates = store.client.task(CHAT).get('huge').progress();
  const { cursor } = (await updates.next()).value;
  await updates.return();
  await restore('second');

  const { client } = store;
  await converse('e f g', 'g');
  const outputs = await withWorker(client, calls, () =>
    eachChat(client, (run) => send(run, 'bye').then(() => run.result())),
  );
  const texts = [...'abcdefg'];
  assert.deepEqual([outputs, calls], [[2, 2, 2], { small: texts, large: texts, huge: texts }]);
  const followed = await Array.fromAsync(client.task(CHAT).get('huge').progress({ after: cursor }));
  assert.deepEqual(
    followed.map(({ value }) => value),
    ['f', 'g'],
  );
  await client.setStream({ maxAgeMs: 1000 });
  await until('the chats have expired', async () => (await eventsOf(client)).length === 0);
});
