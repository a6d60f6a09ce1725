import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { test } from 'node:test';
import { fc } from '../fast-check.ts';
import { freePort } from '../processes/free-ports.ts';
import { until } from '../until.ts';
import { LinkProxy } from './link-proxy.ts';

/** One end of a connection. Records everything that it receives. */
class Endpoint {
  readonly socket: Socket;
  heard = '';
  ended = false;
  brokenBy: string | undefined;

  constructor(socket: Socket) {
    this.socket = socket;
    socket.setEncoding('latin1');
    socket.on('data', (text: string) => {
      this.heard += text;
    });
    socket.on('end', () => {
      this.ended = true;
    });
    socket.on('error', (error: NodeJS.ErrnoException) => {
      this.brokenBy = error.code;
    });
  }

  send(text: string): void {
    this.socket.write(text, 'latin1');
  }

  async waitForData(text: string): Promise<void> {
    await until(`it receives ${text.length} characters`, () => this.heard === text, {
      state: () => this.heard,
    });
  }
}

interface Fixture {
  readonly proxy: LinkProxy;
  dial(): Promise<{ readonly caller: Endpoint; readonly target: Endpoint }>;
}

async function withProxy(body: (scene: Fixture) => Promise<void>): Promise<void> {
  const server = createServer({ allowHalfOpen: true });
  server.listen({ port: 0, host: '127.0.0.1' });
  await once(server, 'listening');
  const proxy = await LinkProxy.to((server.address() as AddressInfo).port);
  const sockets: Socket[] = [];
  const dial: Fixture['dial'] = async () => {
    const accepted = once(server, 'connection');
    const caller = connect({ port: proxy.port, host: '127.0.0.1', allowHalfOpen: true });
    const [target] = (await accepted) as [Socket];
    sockets.push(caller, target);
    return { caller: new Endpoint(caller), target: new Endpoint(target) };
  };
  try {
    await body({ proxy, dial });
  } finally {
    for (const socket of sockets) socket.destroy();
    await proxy.close();
    server.close();
  }
}

/** Checks that a new connection carries data in both directions. */
async function exchange({ dial }: Fixture): Promise<void> {
  const { caller, target } = await dial();
  caller.send('ping');
  await target.waitForData('ping');
  target.send('pong');
  await caller.waitForData('pong');
}

test('forwards data and half-closes in both directions', () =>
  withProxy(async (scene) => {
    const { caller, target } = await scene.dial();
    caller.send('to the target');
    await target.waitForData('to the target');
    caller.socket.end();
    await until('the target sees the close', () => target.ended);
    target.send('still talking');
    await caller.waitForData('still talking');
    target.socket.end();
    await until('the connection is gone', () => scene.proxy.connections === 0);
    await until('the caller sees the close', () => caller.ended);
  }));

test('a one-way cut leaves the other direction open and delivers held data in order after healing', () =>
  withProxy(async ({ proxy, dial }) => {
    const { caller, target } = await dial();
    proxy.cut('there');
    caller.send('one,');
    target.send('back');
    await caller.waitForData('back');
    caller.send('two');
    const later = await dial();
    later.caller.send('a later connection');
    later.target.send('and back');
    await later.caller.waitForData('and back');
    assert.deepEqual([target.heard, later.target.heard], ['', '']);
    proxy.heal();
    await target.waitForData('one,two');
    await later.target.waitForData('a later connection');
  }));

test('a two-way cut also holds back closes and resets until it heals', () =>
  withProxy(async ({ proxy, dial }) => {
    const [ends, breaks] = [await dial(), await dial()];
    proxy.cut();
    ends.caller.send('last words');
    ends.caller.socket.end();
    breaks.target.socket.resetAndDestroy();
    for (let turn = 0; turn < 50; turn++) await new Promise(setImmediate);
    assert.deepEqual([ends.target.heard, ends.target.ended, breaks.caller.brokenBy], ['', false, undefined]);
    proxy.heal();
    await ends.target.waitForData('last words');
    await until('the close and reset arrive', () => ends.target.ended && breaks.caller.brokenBy === 'ECONNRESET');
  }));

test('a cut applies backpressure to the sender once the buffer is full', () =>
  withProxy(async ({ proxy, dial }) => {
    const { caller, target } = await dial();
    proxy.cut('there');
    const all = 'x'.repeat(32 * 1024 * 1024);
    caller.send(all);
    let before = -1;
    await until('the sender is blocked', () => {
      const taken = caller.socket.bytesWritten - caller.socket.writableLength;
      const still = taken === before;
      before = taken;
      return still;
    });
    assert.ok(caller.socket.writableLength > 0);
    proxy.heal();
    await until('all of it arrives', () => target.heard.length === all.length);
  }));

test('delays data without reordering it', () =>
  withProxy(async ({ proxy, dial }) => {
    const { caller, target } = await dial();
    proxy.delay(150, 'there');
    const saidMs = performance.now();
    caller.send('slow,');
    caller.send('slower');
    await target.waitForData('slow,slower');
    const tookMs = performance.now() - saidMs;
    assert.ok(tookMs >= 149, `it took ${tookMs} ms`);
  }));

test('a throttled link delivers all data at the limited rate', () =>
  withProxy(async ({ proxy, dial }) => {
    const { caller, target } = await dial();
    proxy.throttle(1000, 'there');
    const startedMs = performance.now();
    caller.send('d'.repeat(200));
    await until('something arrives', () => target.heard.length > 0);
    await target.waitForData('d'.repeat(200));
    const tookMs = performance.now() - startedMs;
    assert.ok(tookMs >= 150, `it took ${tookMs} ms`);
    proxy.heal();
    const rest = 'r'.repeat(100_000);
    caller.send(rest);
    await until('the rest arrives unthrottled', () => target.heard.endsWith(rest));
  }));

test('a reset breaks open connections but allows new ones', () =>
  withProxy(async (scene) => {
    const { caller, target } = await scene.dial();
    caller.send('before');
    await target.waitForData('before');
    scene.proxy.reset();
    await until('both ends are reset', () => caller.brokenBy === 'ECONNRESET' && target.brokenBy === 'ECONNRESET');
    await exchange(scene);
  }));

test("resets the caller's connection if the target is not listening", async () => {
  const proxy = await LinkProxy.to(await freePort());
  const caller = new Endpoint(connect({ port: proxy.port, host: '127.0.0.1' }));
  await until('the caller is reset', () => caller.brokenBy === 'ECONNRESET');
  await proxy.close();
});

test('never loses, changes or reorders data under random cuts, delays and throttling', async () =>
  await fc.assert(
    fc.asyncProperty(
      fc.array(fc.oneof(fc.constantFrom('cut', 'heal', 'delay', 'drip'), fc.integer({ min: 1, max: 70_000 })), {
        maxLength: 12,
      }),
      (steps) =>
        withProxy(async ({ proxy, dial }) => {
          const { caller, target } = await dial();
          let said = '';
          for (const step of steps) {
            if (step === 'cut') proxy.cut();
            else if (step === 'delay') proxy.delay(3);
            else if (step === 'drip') proxy.throttle(2_000_000);
            else if (step === 'heal') proxy.heal();
            else {
              const text = String.fromCharCode(33 + (said.length % 90)).repeat(Number(step));
              said += text;
              caller.send(text);
            }
            await new Promise(setImmediate);
          }
          caller.socket.end();
          proxy.heal();
          await target.waitForData(said);
          await until('the close arrives', () => target.ended);
        }),
    ),
    { numRuns: 25 },
  ));
