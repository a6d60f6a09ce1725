import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { eventsOf, StreamLedger } from '../mixed/stream-ledger.ts';
import type { Cluster } from './cluster.ts';
import { commands } from './loads/commands.ts';
import { erasures } from './loads/erasures.ts';
import { Jobs } from './loads/jobs.ts';
import type { LoadContext } from './loads/load.ts';
import { longJobs } from './loads/long-jobs.ts';
import { projection } from './loads/projection.ts';
import { ownWrites, reads } from './loads/reads.ts';
import { PROGRESS_MS, type Progress } from './progress.ts';

export interface Workload {
  readonly jobs: Jobs;
  /** Stops the loads, checks the rules of safety on every node, and returns the number of events. */
  finish(): Promise<number>;
}

/** Starts every kind of load. */
export async function startWorkload(cluster: Cluster, progress: Progress): Promise<Workload> {
  const { hosts } = cluster;
  const clients = [cluster.connect('first'), cluster.connect('second', {}, hosts.toReversed())] as const;
  const ledger = new StreamLedger(cluster.stream);
  const context: LoadContext = { cluster, clients, ledger, progress };
  const schedule = clients[0].recurring('tick');
  await schedule.set({ everyMs: 1000, event: { namespace: '/ticks' } });
  const jobs = new Jobs(context);
  await jobs.start();
  ownWrites(context);
  const checks = [commands, reads, projection, erasures].map((start) => start(context));
  checks.push(await longJobs(context));

  const finish = async (): Promise<number> => {
    await progress.stop();
    await schedule.pause();
    // Repeated jobs are judged after this time.
    await sleep(PROGRESS_MS);
    await jobs.drained('plain');
    await jobs.drained('responding');
    await jobs.drained('long');
    // After a power failure, the checks read what has reached the disks.
    for (const host of hosts) host.kill({ losesPower: true });
    await cluster.heal();
    const copies = hosts.map((host) => eventsOf(cluster.connectTo(host, 'check'), { consistency: 'confirmed' }));
    const [events = [], ...others] = await Promise.all(copies);
    for (const other of others) assert.deepEqual(other, events, 'the replicas differ');
    ledger.verifyEffects(
      events.filter(({ namespace }) => /^\/(ordered|delayed|jobs|results|own|long\/)/.test(namespace)),
    );
    await jobs.verify(events);
    for (const verify of checks) await verify(events);
    return events.length;
  };
  return { jobs, finish };
}
