import assert from 'node:assert/strict';
import { dirname, join } from 'node:path';
import { Receiver } from '../../test/support/clients/receiver.js';
import type { Cluster } from '../../test/support/processes/cluster.js';
import { CommandProcess } from '../../test/support/processes/command-process.js';
import { until } from '../../test/support/until.js';
import { importBuilt } from './cli-flags.js';

/** The commands of a row run in order, and the rows run concurrently. */
const ONLINE = [
  ['consume --json -n /a/*', 'get 2.1 --json', 'trace 1.1 --json', 'export -n /a/*', 'namespaces --json'],
  ['cluster status --json', 'cluster balance --dry-run --json', 'backup backup --json'],
  ['stream set --max-events 500 --json', 'stream show --json', 'stream create other --json', 'stream list --json'],
  ['channel create c -n /a/* --json', 'channel show c --json', 'channel list --json'],
  [
    'group create g --json',
    'group set g --max-deliveries 3 --json',
    'group reset g --to end --json',
    'group show g --json',
    'group list --json',
  ],
  [
    'webhook create w URL --start beginning --max-deliveries 1 -n /a/first --json',
    ...['test w', 'attempts w', 'show w', 'list'].map((words) => `webhook ${words} --json`),
    'group parked list w --json',
    ...['set w --max-redirects 1', 'pause w', 'resume w'].map((words) => `webhook ${words} --json`),
  ],
];

/** These print nothing until the webhook's first delivery has failed. */
const EVENTUAL = /^(webhook attempts|group parked)/;

const SECURE = [
  ['key create k --allow read --json', 'key show k --json', 'key list --json'],
  [
    'user create u --allow read --password correct-horse-1',
    'user show u --json',
    'user list --json',
    'token create --user u --password correct-horse-1 --json',
  ],
];

const OFFLINE = [
  ['inspect -d data --json', 'verify -d data --json', 'dump -d data -A 1'],
  ['restore backup --verify-only --json', 'restore backup -d restored -A 1 --json'],
  ['sim --seed 1 --steps 50 --json'],
];

/** Runs the commands of a built checkout and collects the keys of their JSON output, with the type of each value. */
export class JsonKeys {
  readonly found: string[] = [];
  private readonly root: string;
  private readonly commands: readonly string[];

  /** Commands that are not in `commands` are skipped. */
  constructor(root: string, commands: readonly string[]) {
    this.root = root;
    this.commands = commands;
  }

  /** Needs a new node that allows webhooks to loopback. Leaves a backup in `backup`, next to the data directory. */
  async online(cluster: Cluster): Promise<void> {
    const attributes = { type: 't', contentType: 'text/plain', metadata: { key: 'value' } };
    const { FlotillaClient } = await importBuilt<typeof import('../../src/client/index.js')>(
      this.root,
      'src/client/index.js',
    );
    const client = new FlotillaClient({ hosts: cluster.node(1).address });
    await client.produce({ namespace: '/a/first', data: Uint8Array.of(0xff) });
    await client.produce({ namespace: '/a/second', data: 'text', parentId: '1.1', ...attributes });
    await client.close();
    const receiver = await Receiver.start(() => 500);
    const rows = ONLINE.map((row) => row.map((line) => line.replace('URL', receiver.url)));
    await this.runAll(cluster, rows, ['-H', cluster.node(1).address]).finally(() => receiver.stop());
  }

  async secure(cluster: Cluster): Promise<void> {
    await this.runAll(cluster, SECURE, ['-H', cluster.node(1).address, '--cluster-key', cluster.key.path]);
  }

  /** Needs the node of {@link online}, stopped. */
  async offline(cluster: Cluster): Promise<void> {
    await this.runAll(cluster, OFFLINE, []);
  }

  /** Needs a stopped cluster of several nodes. */
  async recovery(cluster: Cluster): Promise<void> {
    await this.runAll(cluster, [['cluster recover -d data -A 1 --json']], []);
  }

  private async runAll(cluster: Cluster, rows: readonly string[][], options: readonly string[]): Promise<void> {
    const runRow = async (row: readonly string[]): Promise<void> => {
      for (const line of row) await this.run(line, options, dirname(cluster.dataDir));
    };
    await Promise.all(rows.map(runRow));
  }

  private async run(line: string, options: readonly string[], cwd: string): Promise<void> {
    const isLeaf = (name: string): boolean => !this.commands.some((other) => other.startsWith(`${name} `));
    const name = this.commands.find((each) => line.startsWith(`${each} `) && isLeaf(each));
    if (name === undefined) return;
    const output = await until(`"${line}" prints its result`, async () => {
      const args = [join(this.root, 'cli/flotilla.cjs'), ...line.split(' '), ...options];
      const { code, stdout, stderr } = await new CommandProcess(process.execPath, args, { cwd }).result();
      // The receiver rejects the test request, and a recovery without --yes-lose-events is only a preview.
      assert.ok(code === 0 || (/^(webhook test|cluster recover)/.test(line) && stdout !== ''), `${line}: ${stderr}`);
      return EVENTUAL.test(line) && !stdout.includes('{') ? undefined : stdout;
    });
    const label = line.includes('--verify-only') ? `${name} --verify-only` : name;
    // A document is on one line, or indented up to its closing bracket.
    for (const text of output.match(/^[[{](?:.+|[\s\S]*?^[\]}])/gm) ?? [])
      this.found.push(...keysOf(JSON.parse(text), `${label}: `));
  }
}

function keysOf(value: unknown, path: string): string[] {
  if (Array.isArray(value)) return [`${path} array`, ...value.flatMap((each) => keysOf(each, `${path}[]`))];
  if (value === null || typeof value !== 'object') return [`${path} ${value === null ? 'null' : typeof value}`];
  return Object.entries(value).flatMap(([key, each]) => keysOf(each, `${path}.${key}`));
}
