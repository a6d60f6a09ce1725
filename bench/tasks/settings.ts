/** The options of the tasks benchmark. */
import { CAPACITY, INSTANCES } from '../harness/instance.ts';
import { checkout, choices, count, counts, type Settings, seconds } from '../harness/options.ts';

export const SPEED_PARTS = ['no-steps', 'steps'] as const;
export const SCALE_PARTS = ['progress', 'sleeps', 'cycles', 'agent', 'children', 'sleeping', 'list'] as const;

export const OPTIONS = {
  parts: choices('what to measure', [...SPEED_PARTS, ...SCALE_PARTS]),
  only: choices('the systems to compare', ['flotilla', 'against', 'bullmq', 'dbos']),
  against: checkout('another checkout with tasks, to measure as a peer'),
  rounds: count('measurements of each figure', 3),
  seconds: seconds('the duration of a measurement of speed', 4),
  warmUp: seconds("seconds of full load before Flotilla's speed is measured", 30),
  peersWarmUp: seconds('the same for each peer', 15),
  inFlight: count('runs in flight, over all processes', CAPACITY, INSTANCES),
  concurrency: count('the handlers that each worker may run at once', 128),
  connections: count('the connections of each DBOS process', 16),
  sleeping: count('sleeping runs', 100_000, 10),
  finished: counts('finished runs among which to list', [50_000, 500_000]),
  page: count('the runs in a page of the list, up to 1,000', 100),
  children: counts('children of one run', [1000, 10_000]),
  sleeps: counts('sleeps of one run', [10, 100]),
  turns: counts('turns of an agent, with 10 KB each', [300, 3000]),
  cycles: count('cycles of a subscription', 2000, 20),
};
export type TaskSettings = Settings<typeof OPTIONS>;
