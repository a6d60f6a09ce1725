/**
 * Imports a CSV file with `flotilla import --name`, and appends the same events from memory in plain batches. Prints
 * one JSON line with both rates, and one with the importer's peak memory for each of three file sizes.
 */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { appendFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { FlotillaClient } from '../src/client/index.ts';
import { type Cluster, startCluster } from './harness/cluster.ts';
import { median, print } from './harness/figures.ts';
import { alternate, times } from './harness/load.ts';
import { count, defineBenchmark, type Settings } from './harness/options.ts';

const BATCH = 1000;
const OPTIONS = {
  rows: count('rows in the file', 1_000_000, 4 * BATCH),
  rounds: count('measurements of each side', 2),
  inFlight: count('plain batches in flight', 4),
  nodes: count('nodes in the cluster', 3),
};
const MAPPING = [
  'namespace=/{stream:path}/{type}',
  'type={type}',
  'data={data}',
  'occurredAt={created_at}',
  'tag=source:{id}',
];
/** `resourceUsage().maxRSS` would include the memory of this process at the fork. */
const PRINT_STATUS = `process.on('exit', () => console.error(require('fs').readFileSync('/proc/self/status', 'utf8')))`;

type Side = (client: FlotillaClient, stream: string) => Promise<unknown>;

export const benchmark = defineBenchmark('Importing a CSV file', OPTIONS, run);

async function run(settings: Settings<typeof OPTIONS>): Promise<void> {
  const { rows, rounds, inFlight, checkout } = settings;
  await using cluster = await startCluster(settings);
  const admin = cluster.connect();
  let streams = 0;
  /** Deleting the stream keeps its indexing out of the next measurement. */
  const secondsOf = async (side: Side): Promise<number> => {
    const stream = `run-${streams++}`;
    await admin.createStream(stream);
    await using client = admin.forStream(stream);
    const startMs = performance.now();
    await side(client, stream);
    const elapsedMs = performance.now() - startMs;
    await admin.deleteStream(stream);
    return elapsedMs / 1000;
  };
  // The smaller files also warm up the nodes.
  const smaller = [rows / 4, rows / 2].map((size) => importerOf(cluster, checkout, size));
  for (const { side } of smaller) await secondsOf(side);
  const full = importerOf(cluster, checkout, rows);
  const pairs = await alternate<Side, number>(
    [full.side, (client) => append(client, rows, inFlight)],
    rounds,
    secondsOf,
  );
  print({
    importPerSecond: rows / median(pairs.map(([imported]) => imported)),
    batchesPerSecond: rows / median(pairs.map(([, appended]) => appended)),
    ratio: median(pairs.map(([imported, appended]) => appended / imported)),
  });
  for (const { memory } of [...smaller, full]) print(memory);
}

function rowAt(id: number) {
  return {
    stream: `bookings/${id >> 2}`,
    type: ['booked', 'paid', 'moved', 'closed'][id % 4],
    data: `{"room": ${id % 40}, "cents": ${id % 9973}, "note": "Arrives late, needs a parking space"}`,
    time: new Date(Date.UTC(2023, 0, 1) + id * 90_001),
  };
}

/** Writes a file as PostgreSQL's `\copy ... csv header` does. The side's time includes the start of the command. */
function importerOf({ directory, hosts }: Cluster, checkout: string, rows: number): { side: Side; memory: object } {
  const file = join(directory, `${rows}.csv`);
  const preload = join(directory, 'print-status.cjs');
  writeFileSync(preload, PRINT_STATUS);
  writeFileSync(file, 'id,stream,type,data,created_at\n');
  const lineAt = (id: number): string => {
    const { stream, type, data, time } = rowAt(id);
    const createdAt = time.toISOString().replace('T', ' ').replace('Z', '+00');
    return `${id},${stream},${type},"${data.replaceAll('"', '""')}",${createdAt}\n`;
  };
  for (let first = 0; first < rows; first += BATCH)
    appendFileSync(file, times(BATCH, (at) => lineAt(first + at)).join(''));
  const memory = { rows, fileMiB: statSync(file).size / 2 ** 20, peakMiB: 0 };
  const side: Side = async (_, stream) => {
    const command = ['--require', preload, join(checkout, 'cli/flotilla.cjs'), 'import', file, '--name', 'bench'];
    const flags = ['-H', hosts.join(), '--stream', stream, ...MAPPING.map((rule) => `--map=${rule}`)];
    const { stdout, stderr } = await promisify(execFile)(process.execPath, [...command, ...flags]);
    assert.equal(stdout, `Imported ${rows} events\n`);
    memory.peakMiB = Math.max(memory.peakMiB, Number(/VmHWM:\s*(\d+)/.exec(stderr)?.[1]) / 1024);
  };
  return { side, memory };
}

async function append(client: FlotillaClient, rows: number, inFlight: number): Promise<void> {
  const eventAt = (id: number) => {
    const { stream, type, data, time } = rowAt(id);
    const tags = [`source:${id}`];
    return { namespace: `/${stream}/${type}`, type, data, contentType: 'application/json', occurredAt: time, tags };
  };
  let next = 0;
  const send = async (): Promise<void> => {
    while (next < rows) await client.append(times(BATCH, () => eventAt(next++)));
  };
  await Promise.all(times(inFlight, send));
}
