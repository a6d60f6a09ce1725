/** The program of one instance of the application. It has one client per stream. */

import { randomUUID } from 'node:crypto';
import type { Event, FlotillaClient } from '../../src/client/index.ts';
import { builtClient } from '../harness/built-client.ts';
import { IN_FLIGHT, INSTANCES, nowMs, serve } from '../harness/instance.ts';
import { afterSeconds, repeat, times } from '../harness/load.ts';
import { cycle } from '../harness/payloads.ts';
import { KINDS, SHAPES, type ShapeName } from './shapes.ts';

export interface InstanceOptions {
  readonly checkout: string;
  readonly hosts: readonly string[];
}

export type Steps = typeof steps;

const { checkout, hosts }: InstanceOptions = JSON.parse(process.argv[2] ?? '');
const built = builtClient(checkout);
const clients: Partial<Record<ShapeName, FlotillaClient>> = {};
const nextKind = cycle(times(KINDS, (at) => `kind${at}`));
/** From the creation of an event to each of its handlers. */
const delaysMs: number[] = [];

/** Creates one consumer's handler. It counts each event once, because a new leader may deliver an event again. */
function createHandler(): (event: Event) => void {
  const handled = new Set<string>();
  return (event) => {
    if (!handled.has(event.id)) delaysMs.push(nowMs() - (event.json() as { at: number }).at);
    handled.add(event.id);
  };
}

function clientOf(stream: ShapeName): FlotillaClient {
  clients[stream] ??= new built.FlotillaClient({ hosts, stream });
  return clients[stream];
}

function placeOrder(client: FlotillaClient): Promise<unknown> {
  const order = `/orders/${randomUUID()}`;
  const namespace = `${order}/${nextKind()}`;
  return client.aggregate(order, 0, (events) => events + 1).change(() => [{ namespace, data: { at: nowMs() } }]);
}

const steps = {
  /** Starts the share of the consumers that belongs to the instance with this number. */
  async subscribe(shape: ShapeName, instance: number): Promise<void> {
    const client = clientOf(shape);
    const { projections, groups, globOf } = SHAPES[shape];
    for (let at = instance; at < projections; at += INSTANCES) {
      const projection = client.projection(`view${at}`, { glob: globOf(at) });
      const handle = createHandler();
      await new Promise((onActive) => void projection.run((events) => events.forEach(handle), { onActive }));
    }
    for (let at = instance; at < groups; at += INSTANCES) {
      const group = client.group(`worker${at}`, { glob: globOf(at) });
      const handle = createHandler();
      await group.create();
      void group.run(({ event }) => handle(event));
    }
  },

  /** Resolves with the number of commands. */
  async send(shape: ShapeName, seconds: number): Promise<number> {
    return (await repeat(() => placeOrder(clientOf(shape)), IN_FLIGHT, afterSeconds(seconds))).completed;
  },

  take: (): number[] => delaysMs.splice(0),
};

serve(steps);
