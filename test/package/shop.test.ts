/** Compiles, tests and starts cluster-examples/shop with the packed package. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { freePort } from '../support/processes/free-ports.ts';
import { assertNoWarnings } from '../support/warnings.ts';
import { packedPackage, ROOT, run } from './packed-package.ts';

const { folder } = await packedPackage();
const cwd = join(folder, 'shop');
cpSync(join(ROOT, 'cluster-examples/shop'), cwd, { recursive: true });
writeFileSync(join(cwd, 'package.json'), '{"type":"module"}');
symlinkSync(join(ROOT, 'node_modules/zod'), join(folder, 'node_modules/zod'));

test('the shop compiles in strict mode', async () => {
  const options = ['-p', cwd, '--typeRoots', join(ROOT, 'node_modules/@types')];
  await run(join(ROOT, 'node_modules/.bin/tsc'), options).catch((error) => assert.fail(error.stdout));
});

test("the shop's own tests pass", async () => {
  const options = { cwd, env: { PATH: process.env['PATH'] } };
  const { stdout, stderr } = await run(process.execPath, ['--test-reporter=tap', 'shop.test.ts'], options);
  assertNoWarnings(stderr);
  assert.match(stdout, /^# pass [1-9]\d*\n# fail 0$/m);
});

test('the shop serves an order over HTTP, and stops on a signal', async (context) => {
  const env = { ...process.env, PORT: String(await freePort()), CONSOLE_PORT: String(await freePort()) };
  assertNoWarnings((await run(process.execPath, ['main.ts', 'migrate'], { cwd, env })).stderr);
  const shop = spawn(process.execPath, ['main.ts'], {
    cwd,
    env,
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  context.after(() => shop.kill('SIGKILL'));
  const stderr = text(shop.stderr);
  const exited = once(shop, 'exit');
  await Promise.race([once(shop.stdout, 'data'), exited]);
  const call = async (method: string, path: string, body?: object) => {
    const response = await fetch(`http://127.0.0.1:${env.PORT}${path}`, {
      method,
      body: body ? JSON.stringify(body) : null,
    });
    return (await response.json()) as Record<string, unknown>;
  };
  await call('PUT', '/products/teapot', { cents: 1250, limitPerCustomer: 2, quantity: 10 });
  const { customer } = await call('POST', '/customers', { name: 'Ann', email: 'ann@example.org' });
  await call('POST', `/carts/${customer}/items`, { sku: 'teapot', quantity: 2 });
  const { order, after } = await call('POST', `/carts/${customer}/checkout`);
  assert.match(
    JSON.stringify(await call('GET', `/customers/${customer}?after=${after}`)),
    new RegExp(`Ann.*${order}.*2500`),
  );
  shop.kill('SIGTERM');
  assert.deepEqual(await exited, [0, null], await stderr);
  assertNoWarnings(await stderr);
});
