import { randomBytes } from 'node:crypto';
import { Command } from 'commander';
import { FlotillaError, LIMITS, messageOf, parseQuantity, quantityHint, SIZE_UNITS } from '../../src/base/index.ts';
import type { FlotillaClient } from '../../src/client/index.ts';
import { type LoadResult, runLoad, WORKLOADS, type Workload } from '../../src/load-test/index.ts';
import { clientCommand, durationOf, Settings, withClient } from '../io/options.ts';
import { EXIT, note, printResult, sizeText, tableOf, warn, withProgress } from '../io/output.ts';
import { stopRequest } from '../server/stop-requests.ts';

const MIB = 1024 * 1024;
const SIZE_MAX = 16 * MIB;
/** Limits the memory of the command. */
const IN_FLIGHT_BYTES_MAX = 512 * MIB;
const IN_FLIGHT_EVENTS_MAX = 1_000_000;
/** Limits the disk space that a run takes from the cluster, unless --events asks for more. */
const STREAM_BYTES = 512 * MIB;
const FILL_EVENTS = 200_000;
const WARM_UP_MS_MAX = 3000;

interface Plan {
  readonly durationMs: number;
  readonly size: number;
  readonly batch: number;
  readonly inFlight: number;
  readonly rate: number | undefined;
  readonly events: number;
  readonly replicas: number | undefined;
}

export function benchCommand(): Command {
  const command = new Command('bench').description('measure the throughput and latency of a cluster');
  for (const [name, workload] of Object.entries(WORKLOADS)) command.addCommand(workloadCommand(name, workload));
  return command;
}

function workloadCommand(name: string, workload: Workload): Command {
  const { description, unit, defaults } = workload;
  const help = `Runs in a temporary stream, which is deleted afterwards, also after Ctrl-C.

Examples:
  $ flotilla bench ${name} --duration 30s
  $ flotilla bench ${name} --rate ${defaults.batch * 200} --json`;
  const command = clientCommand(name, description, help)
    .option('--duration <duration>', 'how long to measure, after a short warm-up (default: 10s)')
    .option('--size <size>', 'data size of each event (default: 128)')
    .option('--batch <n>', `events per operation (default: ${defaults.batch})`)
    .option('--in-flight <n>', `maximum concurrent operations (default: ${defaults.inFlight})`)
    .option('--rate <n>', `${unit} per second, on a fixed schedule; latency includes queueing (default: unlimited)`)
    .option('--replicas <n>', 'replicas of the temporary stream (default: 3)')
    .option('--json', 'print a JSON object');
  if (workload.fills) command.option('--events <n>', `events to append first (default: ${FILL_EVENTS}, up to 512MiB)`);
  return command.action(async () => {
    const settings = new Settings(command);
    const plan = planOf(settings, workload);
    const isJson = settings.flag('json');
    const result = await inTemporaryStream(settings, workload, plan);
    if (result === undefined) return;
    if (result.missed > result.completed / 100)
      warn(`--rate was not reached: ${result.missed} ${unit} were never started; lower it or raise --in-flight`);
    const { size, batch, inFlight, rate = null } = plan;
    if (rate !== null && result.perSecond > 1.1 * rate)
      warn('--rate was exceeded because the run had too few operations; lower --batch or raise --duration');
    await printResult(isJson ? { workload: name, unit, size, batch, inFlight, rate, ...result } : textOf(result, unit));
  });
}

function planOf(settings: Settings, { defaults, fills }: Workload): Plan {
  if (settings.isFlagGiven('stream')) settings.reject('stream', 'a benchmark always uses a temporary stream');
  const size = settings.parsed('size', sizeOf) ?? 128;
  const fitting = (events: number, bytes: number): number => Math.max(1, Math.min(events, Math.floor(bytes / size)));
  const batch = settings.integer('batch', 1, 100_000) ?? fitting(defaults.batch, 4 * MIB);
  const inFlight = settings.integer('in-flight', 1, 100_000) ?? defaults.inFlight;
  const max = fitting(IN_FLIGHT_EVENTS_MAX, IN_FLIGHT_BYTES_MAX);
  if (batch * inFlight > max)
    settings.fail(`--batch times --in-flight is ${batch * inFlight} events; the limit at this --size is ${max}`);
  return {
    durationMs: settings.parsed('duration', durationOf) ?? 10_000,
    size,
    batch,
    inFlight,
    rate: settings.integer('rate', 1, 100_000_000),
    events: fills ? (settings.integer('events', 1, 100_000_000) ?? fitting(FILL_EVENTS, STREAM_BYTES)) : 0,
    replicas: settings.integer('replicas', 1, LIMITS.streamReplicas),
  };
}

function sizeOf(text: string): number {
  const size = parseQuantity(text, SIZE_UNITS);
  if (size !== undefined && size <= SIZE_MAX) return size;
  const hint = quantityHint(text, SIZE_UNITS);
  throw new Error(`${JSON.stringify(text)} is not a size up to ${sizeText(SIZE_MAX)}, such as 128 or 4KiB${hint}`);
}

/** Returns undefined if the command is interrupted before the measurement starts. */
async function inTemporaryStream(settings: Settings, workload: Workload, plan: Plan): Promise<LoadResult | undefined> {
  const stream = `bench-${randomBytes(6).toString('hex')}`;
  const stop = new AbortController();
  void stopRequest().then(() => {
    process.exitCode = EXIT.interrupted;
    note(`interrupted; deleting stream ${stream}`);
    stop.abort();
  });
  const run = async (client: FlotillaClient): Promise<LoadResult | undefined> => {
    const maxBytes = workload.fills ? undefined : STREAM_BYTES;
    // Do not abort this call on Ctrl-C: a creation still in flight could take effect after the cleanup's deletion.
    await client.createStream(stream, { replicas: plan.replicas, maxBytes }).catch(async (error: unknown) => {
      if (error instanceof FlotillaError && error.uncertain) await deleteStream(client, stream);
      throw error;
    });
    try {
      return await measure(client, workload, plan, stop.signal);
    } catch (error) {
      if (stop.signal.aborted) return undefined;
      throw error;
    } finally {
      stop.abort();
      await deleteStream(client, stream);
    }
  };
  return await withClient(settings, run, { stream });
}

async function deleteStream(client: FlotillaClient, stream: string): Promise<void> {
  try {
    await client.deleteStream(stream);
  } catch (error) {
    if (error instanceof FlotillaError && error.code === 'NOT_FOUND') return;
    warn(`the temporary stream may still exist (${messageOf(error)}); run: flotilla stream delete ${stream} --yes`);
    process.exitCode ??= EXIT.failed;
  }
}

function measure(client: FlotillaClient, workload: Workload, plan: Plan, signal: AbortSignal): Promise<LoadResult> {
  const { unit } = workload;
  return withProgress('preparing', async (setProgress) => {
    const onFilled = (events: number): void =>
      setProgress(`appended ${numberText(events)} of ${numberText(plan.events)}`);
    const operation = await workload.prepare(client, { ...plan, signal, onFilled });
    const load = { ...plan, signal, units: unit === 'events' ? plan.batch : 1 };
    setProgress('warming up');
    await runLoad(operation, { ...load, durationMs: Math.min(WARM_UP_MS_MAX, plan.durationMs / 3) });
    const onProgress = ({ perSecond, p50Ms, p99Ms }: LoadResult): void =>
      setProgress(`${numberText(perSecond)} ${unit}/s, p50 ${p50Ms} ms, p99 ${p99Ms} ms`);
    return await runLoad(operation, { ...load, onProgress });
  });
}

function textOf(result: LoadResult, unit: string): string {
  const { completed, seconds, perSecond, p50Ms, p90Ms, p99Ms, p999Ms, maxMs } = result;
  const latencies = tableOf([
    ['LATENCY', 'p50', 'p90', 'p99', 'p99.9', 'max'],
    ['ms', ...[p50Ms, p90Ms, p99Ms, p999Ms, maxMs].map((each) => each.toFixed(2))],
  ]);
  return `${numberText(perSecond)} ${unit}/s (${numberText(completed)} in ${seconds.toFixed(1)} s)\n\n${latencies}`;
}

function numberText(value: number): string {
  return value.toLocaleString('en-US', { maximumFractionDigits: value < 100 ? 1 : 0 });
}
