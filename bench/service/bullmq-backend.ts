/** Stores jobs in BullMQ on Redis. It has no events. */
import assert from 'node:assert/strict';
import { requirePeer } from '../peers/packages.ts';
import { type Address, type Job, type JobQueue, WORKER_CONCURRENCY } from './backend.ts';

interface Connection {
  call(command: string, ...args: number[]): Promise<unknown>;
}

interface Queue {
  add(name: string, job: Job, options: object): Promise<unknown>;
}

interface Bullmq {
  Queue: new (name: string, options: object) => Queue;
  Worker: new (
    name: string,
    handler: (job: { data: Job }) => Promise<void>,
    options: object,
  ) => { waitUntilReady(): Promise<unknown> };
}

const bullmq: Bullmq = requirePeer('bullmq');
const ioredis: { Redis: new (url: string, options: object) => Connection } = requirePeer('ioredis');

export function connect({ hosts: [primary] }: Address): JobQueue {
  // BullMQ requires that a worker's commands are retried without limit.
  const open = () => new ioredis.Redis(`redis://${primary}`, { maxRetriesPerRequest: null });
  const newProducer = (connection = open()) => ({ connection, queue: new bullmq.Queue('jobs', { connection }) });
  // WAITAOF covers the writes of its own connection and blocks it, so requests in flight cannot share one.
  const idleProducers: ReturnType<typeof newProducer>[] = [];
  return {
    async enqueue(job) {
      const producer = idleProducers.pop() ?? newProducer();
      await producer.queue.add('job', job, { removeOnComplete: true });
      const [primaries, replicas] = (await producer.connection.call('WAITAOF', 1, 1, 0)) as [number, number];
      assert.ok(primaries + replicas >= 2, 'a job is not on two disks');
      idleProducers.push(producer);
    },
    async startWorker(handler) {
      const options = { connection: open(), concurrency: WORKER_CONCURRENCY };
      await new bullmq.Worker('jobs', async ({ data }) => handler(data), options).waitUntilReady();
    },
  };
}
