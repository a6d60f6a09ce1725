/** The steps of the aged benchmark that use a bucket. It stays beside the cached store, so they can run separately. */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { requireFree } from '../harness/cluster.ts';
import { digestsOf } from './digests.ts';
import { ACTORS, Deployment, type DeploymentOptions } from './operations/deployment.ts';
import { untilBackedUp, untilIndexed } from './operations/health.ts';
import { copyFiles } from './operations/seed.ts';
import { orderNamespace, Shop } from './shop.ts';
import { type Figures, flushFiles } from './steps.ts';

export interface BucketOptions extends Omit<DeploymentOptions, 'directory'> {
  readonly commands: number;
  readonly dataDir: string;
  readonly segmentBytes: number;
  readonly signal: AbortSignal;
  report(cost: string, figures: Figures): void;
}

/** What the backed-up node has served. */
interface Original {
  readonly events: number;
  readonly lastId: string | undefined;
  readonly digests: readonly string[];
}

const ORIGINAL = 'original.json';
const BACKUP = 'aged';

export const BUCKET_STEPS = {
  async 'bucket-backup'(options) {
    remove(directoryOf(options));
    await withDeployment(options, async (deployment, measure) => {
      copyFiles(options.dataDir, deployment.path('data'));
      flushFiles(deployment.path('data'));
      deployment.update({ backup: BACKUP });
      await deployment.backupArguments();
      await measure('a start and a backup to a bucket', async () => {
        await deployment.start([1]);
        await untilBackedUp(deployment);
        return {};
      });
      let original: Original | undefined;
      await measure('checksums of the original', async () => {
        await using client = await deployment.connect();
        const { events, lastId } = await client.stream();
        const digests = await digestsOf(client, new Shop(options.commands), lastId ?? undefined);
        original = { events, lastId: lastId ?? undefined, digests };
        return { events };
      });
      // A stopping node uploads the last records, which have no events.
      await deployment.stop([1], 'SIGTERM');
      writeFileSync(deployment.path(ORIGINAL), JSON.stringify(original));
    });
  },

  async 'bucket-restore'(options) {
    await withDeployment(options, async (deployment, measure) => {
      assert.ok(existsSync(deployment.path(ORIGINAL)), 'run the step "bucket-backup" first');
      const original: Original = JSON.parse(readFileSync(deployment.path(ORIGINAL), 'utf8'));
      const data = deployment.path('data');
      const copyMs = plainCopyMs(deployment.path('s3'), data);
      deployment.update({ backup: BACKUP });
      const source = await deployment.backupArguments();
      // Without --replace and --backup-url, nothing writes to the bucket, so the step can be repeated.
      deployment.update({ backup: undefined });
      await using client = await deployment.connect();
      await measure('a restore from a bucket until a command succeeds', async () => {
        const beginMs = performance.now();
        await deployment.cli('restore', ...source, '-d', data, '-A', '1');
        const restoredMs = performance.now() - beginMs;
        await deployment.start([1]);
        await untilIndexed(deployment);
        const order = orderNamespace(0);
        const aggregate = client.aggregate(order, 0, (events) => events + 1);
        await aggregate.change(() => [{ namespace: `${order}/noted` }], { idempotencyKey: randomUUID() });
        return { restoredMs, copyMs };
      });
      await measure('a comparison with the original', async () => {
        const events = (await client.stream()).events - 1;
        const digests = await digestsOf(client, new Shop(options.commands), original.lastId);
        assert.deepEqual({ ...original, events, digests }, original);
        return { events, equalChecksums: digests.length };
      });
    });
  },
} satisfies Record<string, (options: BucketOptions) => Promise<void>>;

type Measure = (cost: string, work: () => Promise<Figures>) => Promise<void>;

const directoryOf = ({ dataDir }: BucketOptions): string => `${dataDir}-bucket`;
const remove = (path: string): void => rmSync(path, { recursive: true, force: true, maxRetries: 5 });

/** The node's files last for one step only, so that the disk holds at most one copy of the store. */
async function withDeployment(
  options: BucketOptions,
  use: (deployment: Deployment, measure: Measure) => Promise<void>,
): Promise<void> {
  const { commands, segmentBytes, port, signal, report } = options;
  // The node and the client also try the ports of the absent nodes.
  for (const actor of ACTORS) await requireFree(port + actor - 1);
  const directory = directoryOf(options);
  mkdirSync(directory, { recursive: true });
  const deployment = new Deployment({ ...options, directory }, { commands, segmentBytes, releases: {} });
  deployment.signal = signal;
  const measure: Measure = async (cost, work) => {
    deployment.meter.reset();
    const beginMs = performance.now();
    const figures = await work();
    const { cpuMs, processes } = deployment.meter.read();
    const peaks = { peakMiB: processes['node1']?.peakMiB ?? 0, cliPeakMiB: processes['cli']?.peakMiB ?? 0 };
    report(cost, { ...figures, wallMs: performance.now() - beginMs, cpuMs, ...peaks });
  };
  try {
    remove(deployment.path('data'));
    await use(deployment, measure);
  } finally {
    await deployment[Symbol.asyncDispose]();
    remove(deployment.path('data'));
  }
}

/** The time to copy files durably, which no restore of them can beat. */
function plainCopyMs(from: string, to: string): number {
  const beginMs = performance.now();
  copyFiles(from, to);
  flushFiles(to);
  const copyMs = performance.now() - beginMs;
  remove(to);
  return copyMs;
}
