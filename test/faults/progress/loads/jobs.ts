import assert from 'node:assert/strict';
import { type Delivery, FlotillaError } from '../../../../src/client/index.ts';
import { until } from '../../../support/until.ts';
import { pick } from '../../mixed/fault-context.ts';
import type { StoredEvent } from '../../mixed/stream-ledger.ts';
import { PROGRESS_MS, sentMsOf, sentNow } from '../progress.ts';
import { anyKey, type LoadContext } from './load.ts';

const SETTINGS = {
  order: 'namespace',
  ackTimeoutMs: 5000,
  backoffMs: 50,
  backoffMaxMs: 500,
  maxDeliveries: 1000,
} as const;
const DELAY_MS = 200;
/** The errors that report a lost lease, connection or leader. */
const LOSSES = ['DELIVERY_EXPIRED', 'OUTCOME_UNKNOWN', 'UNREACHABLE', 'NOT_LEADER', 'NO_LEADER', 'SHUTTING_DOWN'];

interface Run {
  readonly delivery: Delivery;
  readonly term: number | undefined;
  /** The number of network resets so far. */
  readonly resets: number;
  /** The code of the error with which its outcome was rejected. */
  failure?: string;
}

/** Ordered and delayed jobs, whose handler only returns, and jobs whose handler responds. */
export class Jobs {
  private readonly context: LoadContext;
  /** The last run of each job by its data, in the order of the first runs. */
  private readonly runs = new Map<string, Run>();
  private gate: Promise<void> | undefined;

  constructor(context: LoadContext) {
    this.context = context;
  }

  async start(): Promise<void> {
    const { clients, progress } = this.context;
    const ordered = progress.track('ordered jobs');
    const delayed = progress.track('delayed jobs');
    const responded = progress.track('responses');
    await this.work('plain', ['/ordered/*', '/delayed/*'], async ({ event }) => {
      await this.gate;
      (event.namespace.startsWith('/delayed/') ? delayed : ordered)(sentMsOf(event));
    });
    await this.work('responding', ['/jobs/*'], async (delivery) => {
      await this.gate;
      await delivery.respond([{ namespace: '/results' }]);
      responded(sentMsOf(delivery.event));
    });
    progress.repeat('adding jobs', () => this.add(pick(Math.random, clients)));
  }

  /** Holds the handlers while jobs are added and `inject` runs. */
  async withBacklog(inject: () => Promise<void>): Promise<void> {
    const adding = Array.from({ length: 4 }, () => this.add(this.context.clients[0]));
    this.gate = Promise.all(adding).then(inject);
    await this.gate;
  }

  /** Waits until all due jobs of a consumer group are acknowledged. */
  async drained(name: 'plain' | 'responding' | 'long'): Promise<void> {
    const group = this.context.clients[0].group(name);
    let state = '';
    const isDrained = async (): Promise<boolean> => {
      const info = await group.info();
      state = JSON.stringify(info);
      return info.backlogComplete && info.backlog + info.inFlight + info.parked === 0;
    };
    await until(`the ${name} jobs are done`, isDrained, { timeoutMs: PROGRESS_MS, everyMs: 500, state: () => state });
  }

  async verify(events: readonly StoredEvent[]): Promise<void> {
    // A job that was added while the clocks were ahead is due hours later.
    const pending = new Set<string>();
    for await (const { id, deliverAt } of this.context.clients[0].scheduled())
      if (Number(deliverAt) > Date.now()) pending.add(id);
    const turns = new Map([...this.runs.keys()].map((data, turn) => [data, turn]));
    const lastTurns = new Map<string, number>();
    for (const { id, namespace, data } of events) {
      if (!/^\/(ordered|delayed|jobs)\//.test(namespace) || pending.has(id)) continue;
      const turn = turns.get(data) ?? assert.fail(`job ${id} in ${namespace} never ran`);
      if (namespace.startsWith('/delayed/')) continue;
      assert.ok(turn > (lastTurns.get(namespace) ?? -1), `job ${id} overtook an earlier one in ${namespace}`);
      lastTurns.set(namespace, turn);
    }
  }

  private async add(client: LoadContext['clients'][0]): Promise<void> {
    const { ledger } = this.context;
    const metadata = sentNow();
    await Promise.all([
      ledger.append(client, { namespace: `/ordered/${anyKey()}`, metadata }),
      ledger.append(client, { namespace: `/jobs/${anyKey()}`, metadata }),
      ledger.append(client, { namespace: `/delayed/${anyKey()}`, metadata, delayMs: DELAY_MS }),
    ]);
  }

  private async work(name: string, glob: string[], handle: (delivery: Delivery) => Promise<void>): Promise<void> {
    const { clients, progress } = this.context;
    const onFailure = (error: unknown, delivery: Delivery): void => {
      progress.tolerate(`job ${delivery.event.id}`, error);
      const run = this.runs.get(delivery.event.text());
      if (run?.delivery === delivery && error instanceof FlotillaError) run.failure = error.code;
    };
    for (const client of clients) {
      const group = client.group(name, { glob, ...SETTINGS });
      await group.create();
      void group.run((delivery) => handle(this.record(delivery)), { onFailure });
    }
  }

  private record(delivery: Delivery): Delivery {
    const { term, network } = this.context.cluster;
    const run = { delivery, term, resets: network.resets };
    const previous = this.runs.get(delivery.event.text());
    this.runs.set(delivery.event.text(), run);
    // The first worker may learn of its loss only after another one has got the job.
    if (previous !== undefined) setTimeout(() => checkRepeat(previous, run), PROGRESS_MS);
    return delivery;
  }
}

function checkRepeat(previous: Run, { delivery: { event, attempt }, term, resets }: Run): void {
  const { failure = 'no error', delivery } = previous;
  if (term === undefined || term !== previous.term || LOSSES.includes(failure)) return;
  // A handler whose response was refused has not succeeded.
  if (!event.namespace.startsWith('/jobs/') || previous.failure === undefined)
    assert.fail(`job ${event.id} ran again after ${failure}, without a lost lease, connection or leader`);
  // A reset can lose a delivery between the two runs, which uses an attempt.
  if (resets === previous.resets)
    assert.equal(attempt, delivery.attempt, `${failure} used an attempt of job ${event.id}`);
}
