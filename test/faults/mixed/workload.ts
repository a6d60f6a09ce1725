import assert from 'node:assert/strict';
import { setMaxListeners } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { type ClientOptions, FlotillaClient, FlotillaError } from '../../../src/client/index.ts';
import type { Cluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';
import type { AgedHistory } from './aged-history.ts';
import { SETTLE_MS, settled } from './settled.ts';
import { eventsOf, StreamLedger } from './stream-ledger.ts';

/**
 * Enough streams to keep the journal in use. The others are written in rotation, so their databases close and reopen.
 */
export const BUSY_STREAMS = 9;
const CREATED_AT_ONCE = 12;
/** Tags and idempotency keys require a cluster version, which a node has to learn again after a resync. */
const TAGS = ['run:mixed'];
const GROUP = { glob: '/jobs/*', ackTimeoutMs: 3000, backoffMs: 50, backoffMaxMs: 500, maxDeliveries: 1000 };

/** Producers, competing conditional writers, consumer groups and tails, all using a restricted API key. */
export class Workload {
  readonly ledgers: readonly StreamLedger[];
  private readonly cluster: Cluster;
  private readonly access: ClientOptions;
  private readonly writing = new AbortController();
  private readonly reading = new AbortController();
  private readonly writers: Promise<void>[] = [];
  private readonly readers: Promise<void>[] = [];
  /** The last counter that each busy stream's tail has received. */
  private readonly tailed = new Map<string, number>();
  /** How long replacing a replica may take. A node that discards its data copies the whole history again. */
  private readonly replaceMs: number;
  private failure: unknown;

  private constructor(cluster: Cluster, names: readonly string[], apiKey: string, history?: AgedHistory) {
    this.replaceMs = SETTLE_MS + (history?.buildMs ?? 0);
    this.cluster = cluster;
    this.access = { ca: cluster.key.ca, apiKey, hosts: cluster.nodes.map(({ address }) => address) };
    this.ledgers = names.map((name, at) => new StreamLedger(name, at === 0 ? history?.end : undefined));
    setMaxListeners(0, this.reading.signal);
  }

  /** `history` describes the events that the stream `default` already has. */
  static async start(cluster: Cluster, streams: number, history?: AgedHistory): Promise<Workload> {
    const admin = cluster.client({ ca: cluster.key.ca, identity: cluster.key.identity });
    const names = Array.from({ length: streams }, (_, at) => (at === 0 ? 'default' : `s${at + 1}`));
    // Faults find the busy streams by their Raft group ids, which follow the order of creation.
    for (const name of names.slice(1, BUSY_STREAMS)) await admin.createStream(name);
    for (let at = BUSY_STREAMS; at < streams; at += CREATED_AT_ONCE)
      await Promise.all(names.slice(at, at + CREATED_AT_ONCE).map((name) => admin.createStream(name)));
    const { secret } = await admin.access.createKey('application', [
      { actions: ['read', 'consume', 'manage'] },
      { actions: ['append'], namespaces: ['/jobs/**', '/results', '/chain', '/idle'] },
    ]);
    for (const { address } of cluster.nodes)
      await cluster.client({ hosts: address, ca: cluster.key.ca, identity: cluster.key.identity }).access.keys();
    const workload = new Workload(cluster, names, secret, history);
    for (const ledger of workload.ledgers.slice(0, BUSY_STREAMS)) await workload.keepBusy(ledger);
    workload.writeRoundRobin();
    return workload;
  }

  get counts(): Record<string, number> {
    const counts: Record<string, number> = {};
    const add = (name: string, count: number): void => {
      counts[name] = (counts[name] ?? 0) + count;
    };
    for (const { acknowledged, refused, unknown } of this.ledgers) {
      add('acknowledged', acknowledged.size);
      add('unknown', unknown.size);
      for (const { code } of [...refused.values(), ...unknown.values()]) add(code, 1);
    }
    return counts;
  }

  /** Waits until every busy stream has acknowledged another event. */
  async requireProgress(): Promise<void> {
    const before = this.ledgers.slice(0, BUSY_STREAMS).map(({ acknowledged }) => acknowledged.size);
    const stuck = (): StreamLedger[] => this.ledgers.filter(({ acknowledged }, at) => acknowledged.size === before[at]);
    const state = (): string =>
      stuck()
        .map(({ name }) => name)
        .join(', ');
    await until('every stream accepts events', () => this.failure !== undefined || stuck().length === 0, {
      timeoutMs: SETTLE_MS,
      state,
    });
    assert.ifError(this.failure);
  }

  /** Waits until every stream has three voters, and so has finished replacing lost replicas. */
  async requireVoters(): Promise<void> {
    await this.cluster.ready(this.cluster.nodes);
    const isQuarantined = (): boolean =>
      this.cluster.nodes.some((node) => node.storedGroups().some((name) => name.endsWith('.quarantined')));
    await this.withClient({}, async (shared) => {
      for (const { name } of this.ledgers) {
        const client = shared.forStream(name);
        const hasVoters = async (): Promise<boolean> =>
          (await client.stream()).replicas.filter(({ voter }) => voter).length === 3;
        const isWhole = async (): Promise<boolean> => !isQuarantined() && (await hasVoters().catch(falseIfRetryable));
        await until(`all replicas of ${name} are voters`, isWhole, { timeoutMs: this.replaceMs }).finally(() =>
          client.close(),
        );
      }
    });
  }

  /** Stops the writers, and then the consumers once they have caught up. */
  async finish(): Promise<void> {
    this.writing.abort();
    await Promise.all(this.writers);
    assert.ifError(this.failure);
    for (const { name: stream, start } of this.ledgers.slice(0, BUSY_STREAMS))
      await this.withClient({ stream }, async (client) => {
        const events = await eventsOf(client, { startAfter: start.id });
        const jobs = events.filter(({ namespace }) => namespace.startsWith('/jobs/')).length;
        const isDone = async (): Promise<boolean> => (await client.group('work').info()).acknowledged >= jobs;
        await until(`the consumer group of ${stream} has caught up`, isDone, { timeoutMs: SETTLE_MS });
        const isTailed = (): boolean => (this.tailed.get(stream) ?? 0) >= start.counter + events.length;
        await until(`the tail of ${stream} has caught up`, isTailed, { timeoutMs: SETTLE_MS });
      });
    this.reading.abort();
    await settled('stopping the consumers', Promise.all(this.readers));
    assert.ifError(this.failure);
  }

  /** Checks every stream on every node, and returns the number of events. */
  async verify(): Promise<number> {
    await this.requireVoters();
    let events = 0;
    for (const ledger of this.ledgers) {
      const stream = ledger.name;
      const read = (client: FlotillaClient) => eventsOf(client, { startAfter: ledger.start.id });
      const copies = this.cluster.nodes.map(({ address }) => this.withClient({ stream, hosts: address }, read));
      const [first = [], ...others] = await Promise.all(copies);
      ledger.verify(first);
      for (const other of others) assert.deepEqual(other, first, `the replicas of ${stream} differ`);
      events += first.length;
    }
    return events;
  }

  private async keepBusy(ledger: StreamLedger): Promise<void> {
    const client = this.cluster.client({ ...this.access, stream: ledger.name, connectTimeoutMs: SETTLE_MS });
    const group = client.group('work', GROUP);
    await group.create();
    const { signal } = this.reading;
    for (let twin = 0; twin < 2; twin++) {
      this.write(100, (turn) =>
        ledger.append(client, { namespace: `/jobs/${turn % 50}` }, twin === 0 ? {} : { idempotencyKey: `job-${turn}` }),
      );
      this.write(300, async () => {
        const parentId = (await eventsOf(client, { glob: '/chain', backwards: true, limit: 1 }))[0]?.id;
        await ledger.append(
          client,
          { namespace: '/chain', parentId },
          { expectLast: { namespace: '/chain', id: parentId ?? null } },
        );
      });
      const consume = () =>
        group.run(
          (delivery) =>
            settled(`a response in ${ledger.name}`, delivery.respond([{ namespace: '/results', tags: TAGS }])),
          { signal, onFailure: (error) => this.check(error, signal) },
        );
      this.readers.push(this.repeat(signal, 100, consume));
    }
    let last = ledger.start;
    this.readers.push(
      this.repeat(signal, 100, async () => {
        for await (const { id, counter } of client.tail({ startAfter: last.id, signal })) {
          assert.equal(counter, last.counter + 1, `a tail of ${ledger.name} got ${id} after ${last.id}`);
          last = { id, counter };
          this.tailed.set(ledger.name, counter);
        }
      }),
    );
  }

  private writeRoundRobin(): void {
    this.write(50, async (turn) => {
      const ledger = this.ledgers[turn % this.ledgers.length] ?? assert.fail();
      // Start at each node in turn, so that nodes without a usable replica have to relay appends.
      const addresses = this.cluster.nodes.map(({ address }) => address);
      const hosts = [...addresses.splice(turn % addresses.length), ...addresses];
      await this.withClient({ stream: ledger.name, hosts }, async (client) => {
        for (const namespace of ['/idle', '/forbidden']) await ledger.append(client, { namespace, tags: TAGS });
      });
    });
  }

  private write(pauseMs: number, step: (turn: number) => Promise<unknown>): void {
    this.writers.push(this.repeat(this.writing.signal, pauseMs, step));
  }

  /** Errors caused by an outage are ignored, and any other error fails the run. */
  private check(error: unknown, signal: AbortSignal): void {
    const isExpected =
      error instanceof FlotillaError &&
      (error.retryable || error.uncertain || error.code === 'DELIVERY_EXPIRED' || signal.aborted);
    if (!isExpected) this.failure ??= error;
  }

  /** Repeats a step until aborted. */
  private async repeat(signal: AbortSignal, pauseMs: number, step: (turn: number) => Promise<unknown>): Promise<void> {
    for (let turn = 0; !signal.aborted && this.failure === undefined; turn++) {
      await step(turn).catch((error: unknown) => this.check(error, signal));
      await sleep(pauseMs);
    }
  }

  private async withClient<Result>(
    options: ClientOptions,
    run: (client: FlotillaClient) => Promise<Result>,
  ): Promise<Result> {
    const client = new FlotillaClient({ ...this.access, ...options });
    try {
      return await run(client);
    } finally {
      await settled('closing a client', client.close());
    }
  }
}

function falseIfRetryable(error: unknown): false {
  if (error instanceof FlotillaError && error.retryable) return false;
  throw error;
}
