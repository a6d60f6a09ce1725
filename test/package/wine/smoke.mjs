/**
 * Runs under Wine in an empty directory, from a checkout that is not built: `npm start`, a backup, the offline tools
 * and an embedded store.
 */
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { get } from 'node:http';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

const COMMAND = fileURLToPath(new URL('../../../cli/flotilla.cjs', import.meta.url));
const START = fileURLToPath(new URL('../../../scripts/start.ts', import.meta.url));
const [port] = process.argv.slice(2);
const flotilla = async (...args) => (await promisify(execFile)(process.execPath, [COMMAND, ...args])).stdout;

async function textsOf(client) {
  const texts = [];
  for await (const event of client.read({ glob: '/a' })) texts.push(event.text());
  return texts;
}

/** Avoids `fetch`, which sets a keep-alive option that Wine 8 rejects. */
function isReady() {
  return new Promise((resolve) => {
    const url = `http://127.0.0.1:${Number(port) + 1000}/readyz`;
    get(url, { agent: false }, (response) => resolve(response.resume().statusCode === 200)).on('error', () =>
      resolve(false),
    );
  });
}

assert.equal(process.platform, 'win32');
const dev = spawn(process.execPath, [START, '--data-dir', 'data', '--port-base', port], {
  stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
});
let output = '';
for (const stream of [dev.stdout, dev.stderr]) stream.on('data', (text) => (output += text));
const exited = once(dev, 'exit');
try {
  for (; !(await isReady()); await sleep(250)) assert.equal(dev.exitCode, null, output);
  const { FlotillaClient } = await import('flotilla/client');
  const client = new FlotillaClient({ hosts: `127.0.0.1:${port}` });
  await client.createStream('brief');
  await client.deleteStream('brief');
  await client.produce({ namespace: '/a', data: 'one' });
  await flotilla('produce', '-p', port, '-n', '/a', '-d', 'two');
  assert.deepEqual(await textsOf(client), ['one', 'two']);
  await client.close();
  await flotilla('backup', '-p', port, 'backup');
  await assert.rejects(flotilla('verify', '-d', 'data', '-A', '1'), /is running/);
} finally {
  if (dev.connected) dev.disconnect();
}
assert.deepEqual(await exited, [0, null], output);
const logs = readdirSync('data', { recursive: true }).filter((path) => /node-\d\.log$/.test(path));
assert.equal(logs.length, 3);
for (const path of logs) assert.match(readFileSync(join('data', path), 'utf8'), /"msg":"stopped"/, path);

assert.equal((await flotilla('verify', '-d', 'data')).match(/: intact/g).length, 3);
assert.match(await flotilla('dump', '-d', 'data', '-A', '2'), /two/);
await flotilla('restore', 'backup', '-d', 'restored', '-A', '1');
const { open } = await import('flotilla');
const store = await open({ dataDir: 'restored' });
assert.deepEqual(await textsOf(store.client), ['one', 'two']);
await assert.rejects(open({ dataDir: 'restored' }), /already running/);
await store.close();
process.stdout.write('passed\n');
