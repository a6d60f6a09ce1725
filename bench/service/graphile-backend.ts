/** Adds Graphile Worker to the table of events. It runs the jobs, and a trigger feeds each consumer group. */
import type { Pool } from 'pg';
import { requirePeer } from '../peers/packages.ts';
import { type Address, type Backend, WORKER_CONCURRENCY } from './backend.ts';
import { Pollers } from './pollers.ts';
import { eventTable, openPool } from './postgres-backend.ts';

interface GraphileWorker {
  Logger: new (factory: () => () => void) => object;
  run(options: object): Promise<unknown>;
  runMigrations(options: object): Promise<void>;
}

const graphile: GraphileWorker = requirePeer('graphile-worker');

/** Fetches and completes jobs in batches, which is off by default. Its manual recommends these delays, in ms. */
const WORKER = {
  concurrentJobs: WORKER_CONCURRENCY,
  localQueue: { size: 500 },
  completeJobBatchDelay: 250,
  failJobBatchDelay: 250,
};

const ENQUEUE = "SELECT id FROM graphile_worker.add_job('job', $1::json)";

const trigger = (task: string): string => `
  CREATE FUNCTION ${task}() RETURNS trigger LANGUAGE plpgsql
    AS $$ BEGIN PERFORM graphile_worker.add_job('${task}', NEW.data); RETURN NULL; END $$;
  CREATE TRIGGER ${task} AFTER INSERT ON events FOR EACH ROW EXECUTE FUNCTION ${task}()`;

export function connect(address: Address): Backend {
  const pool = openPool(address);
  // Graphile Worker warns about a pool without these listeners, and adds its own to each connection.
  pool.on('error', fail).on('connect', (client) => client.on('error', fail));
  const table = eventTable(pool, false);
  const pollers = new Pollers(pool);
  const logger = new graphile.Logger(() => () => undefined);
  const options = { pgPool: pool, logger, noHandleSignals: true, preset: { worker: WORKER } };
  async function work<Payload>(task: string, handler: (payload: Payload) => void): Promise<void> {
    // Each runner permanently takes one connection to listen for new jobs.
    (pool as Pool & { options: { max: number } }).options.max++;
    await graphile.run({ ...options, taskList: { [task]: handler } });
  }
  return {
    ...table,
    async createSchema() {
      await table.createSchema?.();
      await graphile.runMigrations(options);
    },
    enqueue: (job) => pool.query({ name: 'enqueue', text: ENQUEUE, values: [JSON.stringify(job)] }),
    startWorker: (handler) => work('job', handler),
    async subscribe(name, handler) {
      await pollers.start(name, handler);
      await pool.query(trigger(name));
      await work(name, handler);
    },
    setPolling: (isOn) => pollers.setPolling(isOn),
  };
}

function fail(error: Error): never {
  throw error;
}
