/**
 * Compares a cluster that backs up to SeaweedFS on loopback with one that has no backup. Prints one JSON line each for
 * commands, for commands while the bucket is down, and for a restore against an import of the same events.
 */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { randomBytes, randomInt } from 'node:crypto';
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import type { FlotillaClient } from '../src/client/index.ts';
import { type S3Server, startS3 } from '../test/support/s3-servers.ts';
import { type Cluster, SECOND_PORT_OFFSET, startCluster } from './harness/cluster.ts';
import { median, print } from './harness/figures.ts';
import { afterSeconds, type IsOver, type Pair, repeat, times } from './harness/load.ts';
import { choices, count, defineBenchmark, type Settings, seconds } from './harness/options.ts';

const BATCH = 1000;
const AGGREGATES = 50_000;

const OPTIONS = {
  only: choices('the parts to run', ['commands', 'restore']),
  events: count('events to import and restore', 1_000_000, BATCH),
  seconds: seconds('the minimum duration of a round of commands, which ends after an upload', 8),
  interval: seconds('the time between uploads', 10),
  rounds: count('rounds of commands on each cluster', 4),
  inFlight: count('commands in flight', 64),
  nodes: count('nodes in each cluster', 3),
};

type Options = Settings<typeof OPTIONS>;

interface Side {
  readonly cluster: Cluster;
  readonly client: FlotillaClient;
}

export const benchmark = defineBenchmark('Continuous backup and restore', OPTIONS, async (settings) => {
  for (const part of settings.only) {
    const bucket = await startS3('seaweedfs');
    await (part === 'commands' ? commands : restore)(settings, bucket).finally(() => bucket.stop());
  }
});

function startWithBackup(settings: Options, { url, env }: S3Server): Promise<Cluster> {
  return startCluster({
    ...settings,
    serverArguments: ['--backup-url', url, '--backup-interval', `${1000 * settings.interval}ms`],
    env: { ...process.env, ...env },
  });
}

async function commands(settings: Options, bucket: S3Server): Promise<void> {
  await using backedUp = await startWithBackup(settings, bucket);
  await using plain = await startCluster({ ...settings, port: settings.port + SECOND_PORT_OFFSET });
  const sideOf = (cluster: Cluster): Side => ({ cluster, client: cluster.connect() });
  const sides = [sideOf(backedUp), sideOf(plain)] as const;
  const minimum = (): Promise<void> => sleep(1000 * settings.seconds);
  const uploaded = (): Promise<void> => minimum().then(() => nextUpload(sides[0].client));
  await compare(sides, { ...settings, rounds: 1 }, uploaded);
  const result = await compare(sides, settings, uploaded);
  await untilUploaded(sides[0].client);
  print({ scenario: 'commands', ...result });
  await bucket.stop();
  print({
    scenario: 'bucket down',
    ...(await compare(sides, { ...settings, rounds: Math.ceil(settings.rounds / 2) }, minimum)),
  });
}

/**
 * A round with the backup ends right after an upload. Rounds of a fixed length would leave a backlog, whose upload
 * would slow down the cluster without a backup.
 */
async function compare(
  [backedUp, plain]: Pair<Side>,
  settings: Options,
  endOfRound: () => Promise<void>,
): Promise<object> {
  const rates: Pair<number>[] = [];
  for (let round = 0; round < settings.rounds; round++) {
    let isUploaded = false;
    const startMs = performance.now();
    const uploading = endOfRound().then(() => {
      isUploaded = true;
    });
    const [rate] = await Promise.all([rateOf(backedUp, settings, () => isUploaded), uploading]);
    rates.push([rate, await rateOf(plain, settings, afterSeconds((performance.now() - startMs) / 1000))]);
  }
  const peakOf = ({ cluster }: Side): number => Math.max(...cluster.nodes.map((node) => node.peakMiB()));
  const ratios = rates.map(([withBackup, without]) => withBackup / without);
  return {
    perSecond: median(rates.map(([rate]) => rate)),
    ratio: median(ratios),
    ratios,
    peakMiB: peakOf(backedUp),
    additionalMiB: peakOf(backedUp) - peakOf(plain),
  };
}

async function rateOf({ client }: Side, { inFlight }: Options, isOver: IsOver): Promise<number> {
  const command = (): Promise<unknown> => {
    const namespace = `/customers/${randomInt(AGGREGATES)}`;
    return client.aggregate(namespace, 0, (sum) => sum + 1).change(() => [{ namespace, data: note() }]);
  };
  return (await repeat(command, inFlight, isOver)).perSecond;
}

/** The import runs without a backup. Both times include the start of the command. */
async function restore(settings: Options, bucket: S3Server): Promise<void> {
  const timed = async (...args: string[]): Promise<number> => {
    const startMs = performance.now();
    const env = { ...process.env, ...bucket.env };
    await promisify(execFile)(process.execPath, [join(settings.checkout, 'cli/flotilla.cjs'), ...args], { env });
    return performance.now() - startMs;
  };
  const { events } = settings;
  await using plain = await startCluster({ ...settings, port: settings.port + SECOND_PORT_OFFSET });
  const file = join(plain.directory, 'events.jsonl');
  const line = (): string => `${JSON.stringify({ namespace: `/customers/${randomInt(AGGREGATES)}`, data: note() })}\n`;
  for (let written = 0; written < events; written += BATCH) appendFileSync(file, times(BATCH, line).join(''));
  const importMs = await timed('import', file, '-H', plain.hosts.join());
  const plainMiB = await destroy(plain);
  await using backedUp = await startWithBackup(settings, bucket);
  const importWithBackupMs = await timed('import', file, '-H', backedUp.hosts.join());
  const client = backedUp.connect();
  await untilUploaded(client);
  assert.equal((await client.backupStatus()).streams[0]?.lastCounter, events);
  const additionalMiB = (await destroy(backedUp)) - plainMiB;
  const restoreMs = await timed('restore', bucket.url, '-d', join(plain.directory, 'restored'), '-A', '1');
  const ratio = restoreMs / importMs;
  print({ scenario: 'restore', events, importMs, importWithBackupMs, additionalMiB, restoreMs, ratio });
}

/** Returns the highest peak memory of the nodes, in MiB. */
async function destroy({ nodes }: Cluster): Promise<number> {
  const peakMiB = Math.max(...nodes.map((node) => node.peakMiB()));
  await Promise.all(nodes.map((node) => node.stop('SIGKILL')));
  return peakMiB;
}

async function nextUpload(client: FlotillaClient): Promise<void> {
  const sinceMs = Date.now();
  for (; ; await sleep(250)) {
    const { time, problems } = await client.backupStatus();
    assert.deepEqual(problems, []);
    if (Number(time) > sinceMs) return;
  }
}

async function untilUploaded(client: FlotillaClient): Promise<void> {
  for (; ; await sleep(250)) {
    const { lagMs, problems } = await client.backupStatus();
    assert.deepEqual(problems, []);
    if (lagMs === 0) return;
  }
}

function note(): object {
  return { note: randomBytes(50).toString('hex') };
}
