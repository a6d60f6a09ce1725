import assert from 'node:assert/strict';
import dns from 'node:dns/promises';
import { type TestContext, test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { LIMITS } from '../../src/base/index.ts';
import { NameLookups } from '../../src/blocking-io/index.ts';
import { exchange } from '../../src/object-store/s3/http-exchange.ts';

const ADDRESSES = [{ address: '127.0.0.1', family: 4 }];

/** A resolver whose calls end when the test says so. Hosts that start with `hook` belong to webhooks. */
function fixture(context: TestContext, threads: number) {
  context.mock.timers.enable({ apis: ['setInterval'] });
  const calls = new Map<string, (isFound: boolean) => void>();
  const started: string[] = [];
  const lookups = new NameLookups(
    (host) =>
      new Promise((resolve, reject) => {
        started.push(host);
        calls.set(host, (isFound) => (isFound ? resolve(ADDRESSES) : reject(new Error('EAI_AGAIN'))));
      }),
    threads,
  );
  const ask = (host: string, signal?: AbortSignal) =>
    lookups.addressesOf(host, { signal, isForeign: host.startsWith('hook') }).catch(({ message }) => message);
  const end = async (host: string, isFound: boolean) => {
    const call = calls.get(host) ?? assert.fail(`${host} has not started`);
    calls.delete(host);
    call(isFound);
    await nextTurn();
  };
  const wait = () => context.mock.timers.tick(LIMITS.lookupOverdueMs);
  const timeOut = async (...hosts: string[]) => {
    for (const host of hosts) {
      void ask(host);
      wait();
      await end(host, false);
    }
  };
  return { lookups, started, ask, end, wait, timeOut, running: () => [...calls.keys()] };
}

test('concurrent lookups of a name share one call, and a later one asks again', async (context) => {
  const { started, ask, end } = fixture(context, 4);
  const answers = Array.from({ length: 40 }, () => ask('hook'));
  await end('hook', true);
  assert.deepEqual(await Promise.all(answers), new Array(40).fill(ADDRESSES));
  void ask('hook');
  assert.deepEqual(started, ['hook', 'hook']);
});

test('webhooks leave a thread for peers, and a peer overtakes those that wait', async (context) => {
  const { ask, end, running } = fixture(context, 4);
  for (const host of ['hook1', 'hook2', 'hook3', 'hook4', 'peer1', 'peer2']) void ask(host);
  assert.deepEqual(running(), ['hook1', 'hook2', 'hook3', 'peer1']);
  await end('hook1', true);
  assert.deepEqual(running(), ['hook2', 'hook3', 'peer1', 'peer2']);
});

for (const [threads, failing] of [
  [2, ['hook1']],
  [4, ['hook1', 'hook2']],
] as const)
  test(`failing names take turns, and leave one of ${threads} threads to a healthy webhook`, async (context) => {
    const { ask, end, wait, timeOut, running } = fixture(context, threads);
    await timeOut('hook1', 'hook2', 'hook3', 'hook4');
    for (const host of [...failing, 'hook4', 'hook3']) void ask(host);
    void ask('hook-healthy');
    assert.deepEqual(running(), [...failing, 'hook-healthy']);
    await end('hook-healthy', true);
    wait();
    await end('hook1', false);
    assert.equal(running().at(-1), 'hook3');
  });

test('a name is not failing if it is slow, if it fails promptly, or once it has recovered', async (context) => {
  const { lookups, ask, end, wait, timeOut, running } = fixture(context, 2);
  await timeOut('hook-recovered');
  assert.deepEqual(lookups.unanswered, [{ host: 'hook-recovered', isForeign: true }]);
  for (const host of ['hook-recovered', 'hook-unknown', 'hook-slow']) {
    void ask(host);
    if (host === 'hook-slow') wait();
    await end(host, host !== 'hook-unknown');
  }
  assert.deepEqual(lookups.unanswered, []);
  void ask('hook-slow');
  void ask('hook-unknown');
  assert.deepEqual(running(), ['hook-slow', 'hook-unknown']);
});

test('a known name keeps its addresses while others hold all threads, until a lookup fails', async (context) => {
  const { ask, end, started, running } = fixture(context, 2);
  void ask('hook-healthy');
  await end('hook-healthy', true);
  for (const host of ['hook1', 'hook2', 'hook3']) void ask(host);
  assert.deepEqual([await ask('hook-healthy'), await ask('hook-healthy')], [ADDRESSES, ADDRESSES]);
  assert.deepEqual(running(), ['hook1', 'hook2']);
  for (const host of ['hook1', 'hook2', 'hook-healthy']) await end(host, false);
  assert.equal(started.filter((host) => host === 'hook-healthy').length, 2);
  void ask('hook4');
  const answer = ask('hook-healthy');
  for (const host of ['hook3', 'hook-healthy']) await end(host, false);
  assert.equal(await answer, 'EAI_AGAIN');
});

test('a caller that leaves starts no call, and frees no thread that is still held', async (context) => {
  const { lookups, started, ask, end } = fixture(context, 1);
  const leaving = new AbortController();
  const answers = [ask('held', leaving.signal), ask('queued', leaving.signal)];
  assert.ok(lookups.share.isWaiting(leaving.signal));
  leaving.abort(new Error('left'));
  assert.deepEqual(await Promise.all([...answers, ask('late', leaving.signal)]), ['left', 'left', 'left']);
  assert.ok(!lookups.share.isWaiting(leaving.signal));
  void ask('next');
  assert.deepEqual(started, ['held']);
  await end('held', true);
  assert.deepEqual(started, ['held', 'next']);
});

test('an IP address needs no thread, so a listener does not wait for the names that hang', (context) => {
  const { ask, running } = fixture(context, 1);
  for (const host of ['held', '127.0.0.1', '::']) void ask(host);
  assert.deepEqual(running(), ['held', '127.0.0.1', '::']);
});

test('requests to a bucket share a lookup that hangs, and their errors name it', async (context) => {
  let release = (): void => undefined;
  const held = new Promise((resolve) => (release = () => resolve(ADDRESSES)));
  const lookup = context.mock.method(dns, 'lookup', () => held);
  context.after(release);
  // Unlike a real lookup, the mock does not keep the process alive.
  const alive = setInterval(() => undefined, 1000);
  context.after(() => clearInterval(alive));
  for (let attempt = 0; attempt < 3; attempt++)
    await assert.rejects(exchange(new URL('http://localhost:1/'), { method: 'GET', idleMs: 20 }), {
      message: 'the lookup of the host name did not finish within 20 ms',
    });
  assert.equal(lookup.mock.callCount(), 1);
});
