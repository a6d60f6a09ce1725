/** Runs the commands of the manual's restore procedures. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { pathToFileURL } from 'node:url';
import type { FlotillaClient } from '../../../src/client/index.js';
import { generateBackupKey } from '../../../src/objects/index.js';
import { momentBetween, textsOf, untilUploaded } from '../../offline/restore-fixture.js';
import { afterwards, scratchDirectory } from '../../storage/fixture.js';
import { Receiver } from '../../support/clients/receiver.js';
import { runCli } from '../../support/processes/cli.js';
import { type Cluster, withCluster, withReadyCluster } from '../../support/processes/cluster.js';
import { until } from '../../support/until.js';

const SECTIONS = ['restore', 'staging'].flatMap((page) =>
  readFileSync(`docs/operations/${page}.md`, 'utf8').split(/^## /m),
);
/** These depend on the machine that runs the test. */
const MACHINE_CHECKS = ['fsync', 'disk-space'];

/** An application with a worker, a projection, a webhook and a recurring schedule, and its operator. */
class Shop {
  cluster: Cluster;
  apiKey = '';
  through = '';
  /** Sets, because delivery is at least once, and leaders move while nodes join. */
  readonly handled = new Set<string>();
  readonly readModel = new Set<string>();
  readonly receiver: Receiver;
  private readonly backup: { url: string; backupKey: string };
  private readonly blocks: string[];

  constructor(cluster: Cluster, backup: Shop['backup'], receiver: Receiver, blocks: string[]) {
    this.cluster = cluster;
    this.backup = backup;
    this.receiver = receiver;
    this.blocks = blocks;
  }

  admin(stream = 'orders'): FlotillaClient {
    const { ca, identity } = this.cluster.key;
    return this.cluster.client({ ca, identity, stream });
  }

  /** Starts the application, places orders, and stops it when it has handled them. */
  async order(...texts: string[]): Promise<void> {
    const client = this.cluster.client({ ca: this.cluster.key.ca, apiKey: this.apiKey, stream: 'orders' });
    const stop = new AbortController();
    const { signal } = stop;
    const totals = client.projection('totals');
    const running = Promise.all([
      client.group('billing').run(({ event }) => void this.handled.add(event.text()), { signal }),
      totals.run(
        (events) => {
          for (const event of events) this.readModel.add(event.text());
        },
        {
          signal,
          reset: () => this.readModel.clear(),
        },
      ),
    ]);
    for (const data of texts) await totals.waitFor((await client.produce({ namespace: '/orders', data })).id);
    await until('the worker is done', async () => (await client.group('billing').info()).lag === 0);
    stop.abort();
    await running;
    await until('the webhook is done', async () => {
      const { lag, pausedFor } = await client.webhook('shop').info();
      return lag === 0 || pausedFor !== '';
    });
    await client.close();
  }

  async uploaded(): Promise<void> {
    for (const stream of ['default', 'orders']) await untilUploaded(this.admin(stream), this.backup);
  }

  /** Runs the drill's next block of commands, and returns their output. */
  async next(): Promise<string> {
    const { dataDir, key, nodes } = this.cluster;
    const env = {
      FLOTILLA_CLIENT_HOST: nodes.map(({ address }) => address).join(),
      FLOTILLA_CLIENT_CLUSTER_KEY: key.path,
    };
    const localized = (word: string): string =>
      word
        .replace('s3://backups/shop', this.backup.url)
        .replace('backup.key', this.backup.backupKey)
        .replace('2027-01-05T14:00Z', this.through)
        .replace(/^\/var\/lib\/flotilla|^\/srv\/staging/, dataDir);
    let output = '';
    for (const line of (this.blocks.shift() ?? assert.fail('the drill has no more commands')).split('\n')) {
      const [program, ...args] = line.trim().split(/ +/).map(localized);
      if (program === 'rm' && args.at(-1)?.startsWith(dataDir)) execFileSync(program, args);
      else {
        assert.equal(program, 'flotilla');
        if (args[0] === 'doctor') await this.expectFindings([]);
        const { code, stdout, stderr } = await runCli(args, { env });
        assert.equal(code, 0, `${line}\n${stdout}${stderr}`);
        output += stderr + stdout;
      }
    }
    return output;
  }

  async expectFindings(expected: readonly RegExp[]): Promise<void> {
    const admin = this.admin();
    let found: string[] = [];
    const matches = async (): Promise<boolean> => {
      found = (await admin.diagnose()).flatMap(({ check, evidence }) =>
        MACHINE_CHECKS.includes(check) ? [] : evidence,
      );
      return found.length === expected.length && expected.every((each) => found.some((text) => each.test(text)));
    };
    await until(`doctor reports [${expected}]`, matches, { state: () => found.join('\n') });
  }

  async loseNodes(signal: NodeJS.Signals): Promise<void> {
    await Promise.all(this.cluster.nodes.map((node) => node.kill(signal)));
    rmSync(this.cluster.dataDir, { recursive: true });
  }

  async finishRestore(): Promise<void> {
    this.cluster.node(1).start();
    await this.cluster.ready();
    await this.expectFindings([
      /--peer-addr .* is ignored/,
      /has 1 of at least 3 nodes/,
      /revocations/,
      /projection "totals" may contain/,
      /webhook "shop" was paused/,
      /nightly.* is paused/,
    ]);
    await this.cluster.start();
    this.blocks.push(...commandsOf('Finish the restore'));
    while (this.blocks.length > 0) await this.next();
  }

  /** Checks that the application continues where the restored events end, and its worker repeats none. */
  async expectWorking(restored: readonly string[], { sends = true } = {}): Promise<void> {
    assert.deepEqual(this.blocks, []);
    this.handled.clear();
    this.receiver.requests.length = 0;
    await this.order('next');
    assert.deepEqual(await textsOf(this.admin()), [...restored, 'next']);
    assert.deepEqual([...this.readModel], [...restored, 'next']);
    assert.deepEqual([...this.handled], ['next']);
    assert.equal((await this.admin().recurring('nightly').info()).pausedReason === 'manual', !sends);
    assert.equal(new Set(this.receiver.ids).size, sends ? 1 : 0);
    await this.expectFindings([]);
  }
}

/** Returns a section's shell blocks, except those that start a node, which needs the test's ports. */
function commandsOf(title: string): string[] {
  const section = SECTIONS.find((each) => each.startsWith(`${title}\n`)) ?? assert.fail(`no section "${title}"`);
  return [...section.matchAll(/```sh\n(.*?)```/gs)]
    .map(([, block = '']) => block.replaceAll('\\\n', '').trim())
    .filter((block) => !block.startsWith('flotilla -d '));
}

function drill(title: string, nodes: number, body: (shop: Shop, t: TestContext) => Promise<void>): void {
  const blocks = commandsOf(title);
  test(`drill: ${title}`, async (t) => {
    const root = await scratchDirectory(t);
    const backup = { url: pathToFileURL(join(root, 'bucket')).href, backupKey: join(root, 'backup.key') };
    writeFileSync(backup.backupKey, generateBackupKey(), { mode: 0o600 });
    const receiver = await Receiver.start();
    afterwards(t, () => receiver.stop());
    const uploads = ['--backup-url', backup.url, '--backup-key', backup.backupKey, '--backup-interval', '200ms'];
    const args = [...uploads, '--webhook-allow', '127.0.0.1/32'];
    await withReadyCluster({ nodes, args, isSecure: true }, async (cluster) => {
      const shop = new Shop(cluster, backup, receiver, blocks);
      const admin = shop.admin();
      await admin.createStream('orders');
      await admin.webhook('shop').create({ url: receiver.url });
      await admin.recurring('nightly').set({ everyMs: 86_400_000, event: { namespace: '/reports/due' } });
      await admin.group('billing').create();
      await admin.projection('totals').create();
      shop.apiKey = (await admin.access.createKey('app', [{ actions: ['admin'], streams: ['orders'] }])).secret;
      await admin.access.createKey('payments', [{ actions: ['read'] }]);
      await shop.admin('default').produce({ namespace: '/notes', data: 'note' });
      await shop.order('a', 'b', 'c');
      await shop.uploaded();
      await body(shop, t);
    })(t);
  });
}

drill('Wrong retention', 1, async (shop) => {
  const admin = shop.admin();
  await admin.setStream({ maxEvents: 1 });
  await shop.order('d');
  await until('retention has run', async () => (await admin.stream()).events === 1);
  await shop.uploaded();
  assert.match(await shop.next(), /orders: events 1 to 4 of/);
  await shop.next();
  await shop.expectWorking(['a', 'b', 'c', 'd']);
});

drill('A deleted stream', 3, async (shop) => {
  await shop.admin().deleteStream('orders');
  assert.match(await shop.next(), /flotilla webhook resume shop --stream orders/);
  await shop.expectWorking(['a', 'b', 'c']);
});

drill('Restore to a point in time', 3, async (shop) => {
  shop.through = new Date(await momentBetween()).toISOString();
  await shop.admin().setStream({ maxEvents: 2 });
  await shop.admin().createStream('junk');
  await shop.admin().access.revokeKey('payments');
  await shop.admin('default').produce({ namespace: '/notes', data: 'garbage' });
  await shop.order('garbage');
  await shop.uploaded();
  assert.match(await shop.next(), /orders: events 1 to 3 of/);
  await shop.loseNodes('SIGTERM');
  assert.match(await shop.next(), /warning: API keys that were revoked .*: payments\n/);
  await shop.finishRestore();
  await shop.expectWorking(['a', 'b', 'c']);
  assert.deepEqual(await textsOf(shop.admin('default')), ['note']);
  assert.deepEqual(
    (await shop.admin().streams()).map(({ name }) => name),
    ['default', 'orders'],
  );
});

drill('Loss of all nodes', 3, async (shop) => {
  await shop.loseNodes('SIGKILL');
  const output = await shop.next();
  assert.match(output, /--backup-url.*--peer-addr.*revocations.*webhook resume shop.*projection list/s);
  assert.doesNotMatch(output, /warning/);
  await shop.finishRestore();
  await shop.expectWorking(['a', 'b', 'c']);
  await shop.uploaded();
});

drill('From a backup', 1, async (shop, t) => {
  const production = shop.admin();
  await withCluster({ nodes: 1, args: ['--no-webhooks'], isSecure: true }, async (staging) => {
    shop.cluster = staging;
    assert.match(await shop.next(), /is a fork of history/);
    await staging.start();
    await shop.next();
    await shop.expectWorking(['a', 'b', 'c'], { sends: false });
  })(t);
  assert.deepEqual(await textsOf(production), ['a', 'b', 'c']);
  assert.equal((await production.access.keys()).length, 2);
});
