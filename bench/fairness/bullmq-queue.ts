/** A BullMQ queue with two priorities. It needs one for the backlog too, because jobs without any run first. */
import { once } from 'node:events';
import { times } from '../harness/load.ts';
import { REPEATED } from '../harness/payloads.ts';
import { requirePeer } from '../peers/packages.ts';
import type { JobQueue } from './workers.ts';

interface Closable {
  close(): Promise<void>;
}

interface Bullmq {
  Queue: new (name: string, options: object) => Closable & { addBulk(jobs: readonly object[]): Promise<unknown> };
  Worker: new (name: string, handler: (job: { name: string }) => Promise<void>, options: object) => Closable;
}

const BULK = 'bulk';
const BATCH_JOBS = 1000;

export async function bullmqQueue(address: string, jobs: number): Promise<JobQueue & AsyncDisposable> {
  const bullmq: Bullmq = requirePeer('bullmq');
  const [host, port] = address.split(':');
  const connection = { host, port: Number(port) };
  const queue = new bullmq.Queue('exports', { connection });
  const data = Buffer.from(REPEATED).toString('latin1');
  const jobOf = (name: string) => ({ name, data, opts: { priority: name === BULK ? 2 : 1, removeOnComplete: true } });
  for (let left = jobs; left > 0; left -= BATCH_JOBS)
    await queue.addBulk(times(Math.min(left, BATCH_JOBS), () => jobOf(BULK)));
  return {
    add: (mark) => queue.addBulk([jobOf(mark)]),
    async work(handler, concurrency, signal) {
      const run = async ({ name }: { name: string }) => await handler(name === BULK ? undefined : name);
      const worker = new bullmq.Worker('exports', run, { connection, concurrency });
      await once(signal, 'abort');
      await worker.close();
    },
    [Symbol.asyncDispose]: () => queue.close(),
  };
}
