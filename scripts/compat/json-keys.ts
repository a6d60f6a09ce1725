import assert from 'node:assert/strict';
import { mkdir, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { answerJob, missEvent } from '../../test/cluster/compat/calls/consumers.ts';
import { workflowOf } from '../../test/cluster/compat/calls/tasks.ts';
import { Receiver } from '../../test/support/clients/receiver.ts';
import type { Cluster } from '../../test/support/processes/cluster.ts';
import { CommandProcess, commandOf } from '../../test/support/processes/command-process.ts';
import { until } from '../../test/support/until.ts';
import { unpack } from '../../test/upgrade/fixtures.ts';
import { importFrom } from './checkout-modules.ts';

/** The commands of a row run in order, and the rows run concurrently. */
const ONLINE = [
  ['consume --json -n /a/*', 'get 2.1 --json', 'trace 1.1 --json', 'export -n /a/*', 'namespaces --json'],
  ['cluster status --json', 'cluster balance --dry-run --json'],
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

/** These run after `ONLINE`, because they change and delete what it created. */
const ONLINE_LATER = [
  [
    'stream create spare',
    'produce --stream spare -n /later -d x --delay 1h --json',
    'scheduled list --stream spare --json',
    'scheduled cancel 1.1 --stream spare --json',
    'export -n /a/* --output exported',
    'import exported --stream spare --json',
    'stream delete spare --yes --json',
  ],
  ['channel create spare -n /a/*', 'channel delete spare --json'],
  ['group create spare', ...['pause', 'resume', 'delete'].map((verb) => `group ${verb} spare --json`)],
  [
    'webhook pause w',
    'doctor --json',
    'webhook parked list w --json',
    ...['group', 'webhook'].flatMap((noun) => ['replay', 'drop'].map((verb) => `${noun} parked ${verb} w --json`)),
    ...['rotate-secret w', 'reset w --to end', 'delete w'].map((words) => `webhook ${words} --json`),
  ],
  ['produce', 'consume --events 10', 'group', 'commands --events 10'].map(
    (words) => `bench ${words} --duration 100ms --rate 200 --batch 1 --replicas 1 --json`,
  ),
];

/** These use a separate stream, so that `default` has no erasure. */
const SEPARATE = [
  [
    'produce -n /erased -d x --tag customer:7',
    'consume --tag customer:7 --json',
    'erase --tag customer:7 --reason request --yes --wait --json',
    'erasures list --json',
    'erasures export',
    'stream discard-snapshots --json',
  ],
  [
    'scheduled show 2.1 --json',
    ...['list', 'show p', 'rebuild p', 'seek p 1.1', 'skip p 2.1', 'delete p'].map(
      (words) => `projection ${words} --json`,
    ),
  ],
  [
    'webhook create j URL --start beginning --backoff 1m -n /jobs/now',
    'webhook attempts j --json',
    ...['list j', 'show j 1.1', 'retry j --id 1.1', 'park j --id 1.1', 'cancel j 1.1'].flatMap((words) =>
      ['group', 'webhook'].map((noun) => `${noun} jobs ${words} --json`),
    ),
  ],
];

/** These run after `SEPARATE`, in its stream. */
const SEPARATE_LATER = [
  [
    'import exported --name old --json',
    'imports list --json',
    'imports delete old --yes --json',
    'stream definitions --json',
    'erasures export --output erasures',
    'erasures apply --erasures erasures --yes --json',
  ],
  [
    'set r --cron @yearly --time-zone Europe/Berlin -n /due -d x',
    ...['trigger r', 'pause r', 'show r', 'resume r', 'list', 'delete r'],
  ].map((words) => `recurring ${words} --json`),
  ['replay replayed', 'drop dropped --yes'].flatMap((words) =>
    ['group', 'projection'].map((noun) => `${noun} missed ${words} --json`),
  ),
  ['enqueue answered -n /answered/2', 'wait answered ANSWERED_ID'].flatMap((words) =>
    ['group', 'webhook'].map((noun) => `${noun} jobs ${words} --json`),
  ),
];

/** These run while a worker serves the task `t`. */
const TASKS = [
  [
    'start t --id r -d 2',
    'cancel t r',
    'retry t r',
    'signal t r add -d 10',
    'wait t r',
    'show t r',
    'runs t',
    'list',
  ].map((words) => `task ${words} --json`),
];

/** Commands that print nothing until the webhook's first delivery has failed. */
const EVENTUAL = /^(webhook attempts|group parked|\w+ jobs list)/;

const SECURE = [
  ['key create k --allow read --json', 'key set k --allow append --json', 'key show k --json', 'key list --json'],
  [
    'user create u --allow read --password correct-horse-1',
    'user show u --json',
    'user list --json',
    'token create --user u --password correct-horse-1 --json',
  ],
];

const SECURE_LATER = [
  ['key rotate k --json', 'key revoke k --json'],
  [
    'user create v --allow read --password correct-horse-1 --json',
    'user password v --password correct-horse-2 --json',
    'user delete v --json',
  ],
];

const MEMBERS = [
  [
    'cluster safe-to-stop 3 --wait 50s --json',
    'cluster transfer --json',
    'cluster drain 3 --json',
    'cluster remove 3 --json',
  ],
];

const CONTEXTS =
  'current-context: a\ncontexts:\n  a: { host: localhost, port: 3000, stream: orders, api-key: unused }\n';

const CONTEXT = ['list', 'show a', 'use a', 'delete a'].map((words) => `context ${words} --json`);

const OFFLINE = [
  [
    'inspect -d data --json',
    'verify -d data --json',
    'dump -d data -A 1',
    'salvage -d data --backup salvaged --json',
    'repair -d data --json',
  ],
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

  /** Requires a new node that allows webhooks to loopback. Leaves a backup in `backup`, next to the data directory. */
  async online(cluster: Cluster): Promise<void> {
    const attributes = { type: 't', contentType: 'text/plain', metadata: { key: 'value' } };
    const { FlotillaClient, defineEvents, defineTask } = await importFrom<typeof import('../../src/client/index.ts')>(
      this.root,
      'src/client/index.ts',
    );
    const client = new FlotillaClient({ hosts: cluster.node(1).address });
    await client.produce({ namespace: '/a/first', data: Uint8Array.of(0xff) });
    await client.produce({ namespace: '/a/second', data: 'text', parentId: '1.1', ...attributes });
    const receiver = await Receiver.start(() => 500);
    const options = ['-H', cluster.node(1).address];
    try {
      for (const rows of [filledIn(ONLINE, 'URL', receiver.url), [['backup backup --json']], ONLINE_LATER])
        await this.runAll(cluster, rows, options);
      await client.createStream('jobs');
      const inJobs = [...options, '--stream', 'jobs'];
      await using jobs = client.forStream('jobs');
      await jobs.append([{ namespace: '/jobs/now' }, { namespace: '/jobs/later', delayMs: 3_600_000 }]);
      await jobs.projection('p', { glob: '/jobs/*' }).seek('1.1');
      await this.runAll(cluster, filledIn(SEPARATE, 'URL', receiver.url), inJobs);
      await jobs.typed(defineEvents({ '/members/{id}/joined': { tags: () => ({ plan: 'free' }) } })).migrate();
      for (const name of ['replayed', 'dropped']) await missEvent(jobs, name);
      const answeredId = await answerJob(jobs, 'answered');
      await this.runAll(cluster, filledIn(SEPARATE_LATER, 'ANSWERED_ID', answeredId), inJobs);
      const stop = workflowOf(jobs, defineTask, 't').work();
      await this.runAll(cluster, TASKS, inJobs).finally(stop);
    } finally {
      await client.close();
      await receiver.stop();
    }
  }

  /** Starts a secure cluster of three nodes, and removes one of them at the end. */
  async secure(cluster: Cluster): Promise<void> {
    const first = cluster.node(1);
    const second = cluster.node(2);
    const late = cluster.node(3);
    const options = ['-H', first.address, '--cluster-key', cluster.key.path];
    for (const node of [first, second]) node.start();
    for (const node of [first, second]) await until('the node listens', () => node.readiness());
    await this.runAll(cluster, [[`cluster form --without ${late.address} --json`]], options);
    await cluster.start();
    for (const rows of [SECURE, SECURE_LATER, MEMBERS]) await this.runAll(cluster, rows, options);
  }

  /** Requires the node used for {@link online}, which must be stopped. */
  async offline(cluster: Cluster): Promise<void> {
    const folder = join(dirname(cluster.dataDir), 'flotilla');
    await mkdir(folder);
    await writeFile(join(folder, 'config.yaml'), CONTEXTS, { mode: 0o600 });
    // These end by deleting the context, whose stream the other commands would select.
    await this.runAll(cluster, [CONTEXT], []);
    await this.runAll(cluster, OFFLINE, []);
    unpack('d3fca2f/bucket', folder);
    const bucket = pathToFileURL(join(folder, 'bucket')).href;
    await this.runAll(cluster, [['backups list --json', 'backups verify --json']], [bucket]);
  }

  /** Requires a stopped multi-node cluster. */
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
    const name = this.commands.find((each) => `${line} `.startsWith(`${each} `) && isLeaf(each));
    if (name === undefined) return;
    const output = await until(`"${line}" prints its result`, async () => {
      const args = [commandOf(this.root), ...line.split(' '), ...options];
      const { code, stdout, stderr } = await new CommandProcess(process.execPath, args, {
        cwd,
        env: { XDG_CONFIG_HOME: cwd },
      }).result();
      // These commands may fail: the receiver rejects the test request, a recovery is only previewed, and a busy
      // machine can fail a health check.
      assert.ok(
        code === 0 || (/^(webhook test|cluster recover|doctor)/.test(line) && stdout !== ''),
        `${line}: ${stderr}`,
      );
      return EVENTUAL.test(line) && !stdout.includes('{') ? undefined : stdout;
    });
    const label = line.includes('--verify-only') ? `${name} --verify-only` : name;
    // A JSON document is either on one line, or indented until its closing bracket.
    for (const text of output.match(/^[[{](?:.+|[\s\S]*?^[\]}])/gm) ?? [])
      this.found.push(...keysOf(JSON.parse(text), `${label}: `));
  }
}

function filledIn(rows: readonly string[][], placeholder: string, value: string): string[][] {
  return rows.map((row) => row.map((line) => line.replace(placeholder, value)));
}

function keysOf(value: unknown, path: string): string[] {
  if (Array.isArray(value)) return [`${path} array`, ...value.flatMap((each) => keysOf(each, `${path}[]`))];
  if (value === null || typeof value !== 'object') return [`${path} ${value === null ? 'null' : typeof value}`];
  return Object.entries(value).flatMap(([key, each]) => keysOf(each, `${path}.${key}`));
}
