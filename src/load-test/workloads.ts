import { LIMITS } from '../base/index.ts';
import type { Aggregate, Delivery, Event, EventInput, FlotillaClient } from '../client/index.ts';
import type { Operation } from './load.ts';
import { randomBelow, randomPayload } from './payloads.ts';

export const AGGREGATE_EVENTS = 20;

const FILL_BATCH_EVENTS = 500;
const FILL_BATCH_BYTES = 256 * 1024;
const NAMESPACES = 10;
const DEPOSIT_OVERHEAD_BYTES = '{"amount":1,"note":""}'.length;

export interface WorkloadOptions {
  /** Data bytes per event. */
  readonly size: number;
  /** Events per operation. */
  readonly batch: number;
  readonly inFlight: number;
  /** Events to append before the measurement, if the workload `fills` the stream. */
  readonly events: number;
  /** Stops the fill and any background work. */
  readonly signal: AbortSignal;
  readonly onFilled?: ((events: number) => void) | undefined;
}

export interface Workload {
  readonly description: string;
  readonly unit: 'events' | 'commands';
  readonly fills: boolean;
  readonly defaults: Pick<WorkloadOptions, 'batch' | 'inFlight'>;
  /** Prepares the client's empty stream and returns the operation to measure. */
  readonly prepare: (client: FlotillaClient, options: WorkloadOptions) => Promise<Operation>;
}

export const WORKLOADS: Readonly<Record<'produce' | 'consume' | 'group' | 'commands', Workload>> = {
  produce: {
    description: 'append events and wait for their receipts',
    unit: 'events',
    fills: false,
    defaults: { batch: 1, inFlight: 64 },
    prepare: prepareProduce,
  },
  consume: {
    description: 'read pages of stored events in order',
    unit: 'events',
    fills: true,
    defaults: { batch: 5000, inFlight: 4 },
    prepare: prepareConsume,
  },
  group: {
    description: 'append jobs and wait until a consumer group has acknowledged them',
    unit: 'events',
    fills: false,
    defaults: { batch: 1, inFlight: 64 },
    prepare: prepareGroup,
  },
  commands: {
    description: `load an aggregate of ${AGGREGATE_EVENTS} events and append to it conditionally`,
    unit: 'commands',
    fills: true,
    defaults: { batch: 1, inFlight: 64 },
    prepare: prepareCommands,
  },
};

async function prepareProduce(client: FlotillaClient, { size, batch }: WorkloadOptions): Promise<Operation> {
  const event = (): EventInput => plainEvent(size);
  return () => (batch === 1 ? client.produce(event()) : client.append(Array.from({ length: batch }, event)));
}

async function prepareConsume(client: FlotillaClient, options: WorkloadOptions): Promise<Operation> {
  const { size, batch, events } = options;
  const pages = Math.max(1, Math.floor(events / batch));
  const actors = await fill(client, { ...options, events: pages * batch }, () => plainEvent(size));
  let page = 0;
  return async () => {
    const counter = (page++ % pages) * batch;
    const startAfter = counter === 0 ? undefined : `${counter}.${actors[counter]}`;
    let count = 0;
    for await (const received of client.readBatches({ startAfter, limit: batch })) count += received.length;
    if (count !== batch) throw new Error(`a read returned ${count} of ${batch} events`);
  };
}

async function prepareGroup(client: FlotillaClient, options: WorkloadOptions): Promise<Operation> {
  const { size, batch, inFlight, signal } = options;
  const waiting = new Map<string, { resolve(): void; reject(error: unknown): void }>();
  let failure: unknown;
  let jobs = 0;
  const handle = async (delivery: Delivery): Promise<void> => {
    const { namespace } = delivery.event;
    // If the leader changes, an acknowledgement can fail and still take effect. The job is then not delivered again.
    await delivery.acknowledge().finally(() => {
      waiting.get(namespace)?.resolve();
      waiting.delete(namespace);
    });
  };
  const group = client.group('bench');
  await group.create();
  const concurrency = Math.min(inFlight * batch, LIMITS.groupMemberEvents);
  group.run(handle, { concurrency, signal }).catch((error: unknown) => {
    failure = error;
    for (const { reject } of waiting.values()) reject(error);
  });
  return async () => {
    if (failure !== undefined) throw failure;
    const events = Array.from({ length: batch }, () => ({ namespace: `/jobs/${jobs++}`, data: randomPayload(size) }));
    const done = events.map(
      ({ namespace }) => new Promise<void>((resolve, reject) => waiting.set(namespace, { resolve, reject })),
    );
    await Promise.all([client.append(events), ...done]);
  };
}

async function prepareCommands(client: FlotillaClient, options: WorkloadOptions): Promise<Operation> {
  const { size, batch, events } = options;
  const accounts = Math.ceil(events / AGGREGATE_EVENTS);
  const nameOf = (number: number): string => `/accounts/${(number % accounts).toString(36)}`;
  await fill(client, options, (position) => depositEvent(nameOf(position), size));
  return () => deposit(client, nameOf(randomBelow(accounts)), size, batch);
}

export function balanceOf(client: FlotillaClient, account: string): Aggregate<number, Event, EventInput> {
  return client.aggregate(account, 0, (balance, event) => balance + (event.json() as { amount: number }).amount);
}

/** One command: loads the account and appends to it, on the condition that it has not changed. */
export function deposit(client: FlotillaClient, account: string, size: number, events = 1): Promise<unknown> {
  return balanceOf(client, account).change(() => Array.from({ length: events }, () => depositEvent(account, size)));
}

export function depositEvent(account: string, size: number): EventInput {
  const note = randomPayload(Math.max(0, size - DEPOSIT_OVERHEAD_BYTES)).toString('latin1');
  return { namespace: `${account}/deposited`, data: { amount: 1, note } };
}

function plainEvent(size: number): EventInput {
  return { namespace: `/bench/${randomBelow(NAMESPACES)}`, data: randomPayload(size) };
}

/** Appends the initial events. Returns the actor id of each event, indexed by its counter. */
async function fill(
  client: FlotillaClient,
  { events, size, signal, onFilled }: WorkloadOptions,
  eventAt: (position: number) => EventInput,
): Promise<Uint16Array> {
  const batchEvents = Math.max(1, Math.min(FILL_BATCH_EVENTS, Math.floor(FILL_BATCH_BYTES / size)));
  const actors = new Uint16Array(events + 1);
  for (let first = 0; first < events; first += batchEvents) {
    const batch = Array.from({ length: Math.min(batchEvents, events - first) }, (_, at) => eventAt(first + at));
    const { eventId, count } = await client.append(batch, { signal });
    actors.fill(eventId.actor, eventId.counter, eventId.counter + count);
    onFilled?.(first + count);
  }
  return actors;
}
