/** `npm run bench -- [NAME] [OPTION...]` runs a benchmark on local nodes. See docs/reference/benchmarks.md. */
import { constants } from 'node:os';
import { print } from './harness/figures.js';
import { type Benchmark, UsageError } from './harness/options.js';

/** Loaded on demand, so that the libraries of one benchmark do not enlarge the heap of another. */
const BENCHMARKS = new Map<string, () => Promise<{ benchmark: Benchmark }>>([
  ['throughput', () => import('./throughput.js')],
  ['postgres', () => import('./postgres/compare.js')],
  ['service', () => import('./service/compare.js')],
  ['consumers', () => import('./consumers/compare.js')],
  ['history', () => import('./history/compare.js')],
  ['interfaces', () => import('./interfaces/compare.js')],
  ['groups', () => import('./groups.js')],
  ['job-retention', () => import('./job-retention.js')],
  ['job-results', () => import('./job-results.js')],
  ['fairness', () => import('./fairness/compare.js')],
  ['erasure', () => import('./erasure.js')],
  ['routine-erasures', () => import('./routine-erasures.js')],
  ['backup', () => import('./backup.js')],
  ['import', () => import('./import.js')],
  ['migrate', () => import('./migrate.js')],
  ['scaling', () => import('./scaling.js')],
  ['aged', () => import('./aged/compare.js')],
  ['operations', () => import('./aged/operations/run.js')],
  ['streams', () => import('./streams.js')],
  ['schedules', () => import('./schedules.js')],
  ['failover', () => import('./failover.js')],
  ['paired', () => import('./paired.js')],
  ['security', () => import('./security.js')],
  ['hidden-events', () => import('./hidden-events.js')],
]);

async function printList(): Promise<void> {
  console.log('Usage: npm run bench -- [NAME] [OPTION...]\n');
  for (const [name, load] of BENCHMARKS) console.log(`  ${name.padEnd(18)}${(await load()).benchmark.summary}`);
  console.log('\nThe default is throughput. NAME --help lists the options of a benchmark.');
}

async function main(args: string[]): Promise<void> {
  if (args[0] === '--help') return printList();
  const name = (args[0]?.startsWith('-') ? undefined : args.shift()) ?? 'throughput';
  const load = BENCHMARKS.get(name);
  if (load === undefined) throw new UsageError(`unknown benchmark "${name}"; use ${[...BENCHMARKS.keys()].join(', ')}`);
  const { summary, help, run } = (await load()).benchmark;
  if (args.includes('--help'))
    return console.log(`Usage: npm run bench -- ${name} [OPTION...]\n\n${summary}\n\n${help}`);
  print({ benchmark: name, nodeVersion: process.versions.node });
  await run(args);
}

for (const name of ['BENCH_PAYLOAD', 'BENCH_SECONDS'])
  if (name in process.env) console.error(`warning: ${name} is ignored; use --${name.split('_')[1]?.toLowerCase()}`);
// By default, a signal would skip the exit listeners that stop the servers.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
  process.on(signal, () => process.exit(128 + constants.signals[signal]));
try {
  await main(process.argv.slice(2));
} catch (error) {
  if (!(error instanceof UsageError)) throw error;
  console.error(`error: ${error.message}\nAdd --help to list the options.`);
  process.exitCode = 2;
}
