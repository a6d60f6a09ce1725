/** Runs the light client under Node.js, Bun and Deno. The last two come from their makers' npm packages. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { fingerprintsOf } from '../../src/grpc-transport/index.ts';
import { VERSION } from '../../src/node/version.ts';
import { foreignChains, startTlsSink } from '../support/fakes/tls-sink.ts';
import { Cluster } from '../support/processes/cluster.ts';
import { ROOT, run } from './packed-package.ts';
import { projectWith } from './tools.ts';

const BUN = `@oven/bun-linux-${process.arch === 'arm64' ? 'aarch64' : process.arch}`;
const DENO = `@deno/linux-${process.arch}-glibc`;

const PROGRAM = `
import { FlotillaClient } from 'flotilla-client';

async function use(url) {
  const client = new FlotillaClient({ url, connectTimeoutMs: foreign.includes(url) ? 1000 : 30_000 });
  try {
    const { id } = await client.produce({ namespace: '/anywhere', data: 'hello' });
    for await (const event of client.tail({ startAt: id })) return event.text();
  } catch (error) {
    return error.code;
  } finally {
    await client.close();
  }
}
const [plain, secured, ...foreign] = process.argv.slice(2);
console.log(await use(plain), await use(secured), ...new Set(await Promise.all(foreign.map(use))));
`;

const folder = mkdtempSync(join(tmpdir(), 'flotilla-runtimes-'));
const plain = await Cluster.plan({ nodes: 1, isEmbedded: true });
const secured = await Cluster.plan({ nodes: 1, isEmbedded: true, isSecure: true });
after(async () => {
  await Promise.all([plain.close(), secured.close()]);
  rmSync(folder, { recursive: true });
});
await Promise.all([plain.start(), secured.start()]);
await run(process.execPath, ['scripts/pack-client.ts', folder], { cwd: ROOT });
const cwd = await projectWith([join(folder, `flotilla-client-${VERSION}.tgz`), `${BUN}@1.4.4`, `${DENO}@2.9.6`]);
writeFileSync(join(cwd, 'main.mjs'), PROGRAM);
const { ca, identity } = secured.key;
const { secret } = await secured.client({ ca, identity }).access.createKey('shop', [{ actions: ['append', 'read'] }]);

const RUNTIMES = {
  'Node.js': [process.execPath],
  Bun: [join(cwd, 'node_modules', BUN, 'bin/bun'), '--no-install'],
  Deno: [join(cwd, 'node_modules', DENO, 'deno'), 'run', '--allow-net', '--allow-env', '--allow-read', '--allow-sys'],
};

for (const [name, [command = '', ...args]] of Object.entries(RUNTIMES))
  test(`under ${name}, the client works with and without TLS, and refuses foreign servers`, async (context) => {
    const sinks = await Promise.all(foreignChains(ca, identity).map(startTlsSink));
    context.after(() => Promise.all(sinks.map((sink) => sink.close())));
    const urls = [secured.node(1), ...sinks].map(
      ({ address }) => `flotillas://${secret}@${address}?ca=${fingerprintsOf(ca)}`,
    );
    const env = { ...process.env, DENO_DIR: join(folder, 'deno'), DENO_NO_UPDATE_CHECK: '1', DO_NOT_TRACK: '1' };
    const line = [...args, 'main.mjs', `flotilla://${plain.node(1).address}`, ...urls];
    assert.equal((await run(command, line, { cwd, env })).stdout, 'hello hello UNREACHABLE\n');
    for (const sink of sinks) assert.equal(sink.bytes(), 0);
  });
