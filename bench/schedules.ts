/** Compares two idle clusters that run side by side: one with waiting recurring schedules, and one without. */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Cluster, SECOND_PORT_OFFSET, startCluster } from './harness/cluster.ts';
import { print } from './harness/figures.ts';
import { count, defineBenchmark, type Settings, seconds } from './harness/options.ts';

const OPTIONS = {
  schedules: count('recurring schedules to create', 1000),
  nodes: count('nodes in each cluster', 3),
  seconds: seconds('the duration of the idle measurement', 60),
  // A node collects the garbage of creating the schedules for over two minutes.
  pause: seconds('seconds to wait before it', 180),
};

export const benchmark = defineBenchmark('The CPU time of waiting recurring schedules', OPTIONS, run);

async function run(settings: Settings<typeof OPTIONS>): Promise<void> {
  await using without = await startCluster(settings);
  await using loaded = await startCluster({ ...settings, port: settings.port + SECOND_PORT_OFFSET });
  await create(without, 0);
  await create(loaded, settings.schedules);
  await sleep(1000 * settings.pause);
  const percentOfACore = async (cluster: Cluster): Promise<number> => {
    const startUs = cluster.cpuTimeUs();
    await sleep(1000 * settings.seconds);
    return (cluster.cpuTimeUs() - startUs) / settings.seconds / 10_000;
  };
  const [none, many] = await Promise.all([percentOfACore(without), percentOfACore(loaded)]);
  print({ schedules: 0, percentOfACore: none });
  print({ schedules: settings.schedules, percentOfACore: many, addedPercent: many - none });
}

async function create(cluster: Cluster, schedules: number): Promise<void> {
  await using client = cluster.connect();
  const hour = (new Date().getUTCHours() + 12) % 24;
  for (let at = 0; at < schedules; at++) {
    const event = { namespace: `/tenants/${at}/report-due` };
    await client.recurring(`report-${at}`).set({ cron: `${at % 60} ${hour} * * *`, timeZone: 'Europe/Berlin', event });
  }
  assert.equal((await client.recurringSchedules()).length, schedules);
}
