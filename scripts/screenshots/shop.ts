/** Sample data and traffic for the screenshots. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Event, FlotillaClient, ProjectionHandler } from '../../src/client/index.ts';
import { Receiver } from '../../test/support/clients/receiver.ts';

type Connect = (stream: string) => FlotillaClient;

/** The shop is healthy until its incident starts. Then handlers and the webhook's receiver fail or slow down. */
export interface Incident {
  hasStarted: boolean;
}

export const PASSWORD = 'sample password';
export const CART = '/carts/a540ba21-3888-4b8e-b426-6f1c0d7e92aa';
const DAY_MS = 86_400_000;
const REGIONS = ['eu', 'us', 'eu', 'apac', 'us'];
const CUSTOMERS = ['ada', 'grace', 'edsger', 'barbara', 'leslie', 'radia', 'alan'];
const ERRORS = ['Tax service timed out after 5000 ms', 'Unknown VAT number DE000000000', 'Invoice address is missing'];

export async function createShop(connect: Connect, incident: Incident): Promise<void> {
  const client = connect('shop');
  for (const [name, days] of Object.entries({ shop: 90, clicks: 7, audit: 365, emails: 30, telemetry: 1 }))
    await client.createStream(name, { maxAgeMs: days * DAY_MS });
  await client.setStream({ schemas: { '/orders/**': { type: 'object', required: ['customer', 'total'] } } });
  await client.channel('large-orders').create({ glob: '/orders/**', where: 'data.total >= 100' });
  const { access } = client;
  await access.createUser('ada', PASSWORD, [{ actions: ['admin'] }]);
  await access.createUser('grace', PASSWORD, [{ actions: ['read', 'monitor'] }]);
  await access.createKey('checkout', [{ actions: ['append'], streams: ['shop'], namespaces: ['/orders/**'] }]);
  await access.createKey('billing', [{ actions: ['consumer'], streams: ['shop', 'emails'] }]);
  const receiver = await Receiver.start(
    (_, count) => (response) =>
      incident.hasStarted && count % 6 === 0
        ? response.writeHead(503).end('{"error":"try again later"}')
        : response.end('{"received":true}'),
  );
  await client.webhook('warehouse').create({ url: receiver.url, glob: '/shipments/**', start: 'beginning' });
  for (let number = 1000; number < 1030; number++) await placeOrder(client, number);
  for (const kind of ['opened', 'item-added', 'checked-out'])
    await client.produce({ namespace: `${CART}/${kind}`, type: kind, data: { customer: 'ada', sku: 'ROPE-12' } });
  await client.append(
    CUSTOMERS.map((name, at) => ({
      namespace: `/customers/${name}`,
      type: 'reminder',
      data: { template: 'review' },
      delayMs: (DAY_MS * (at + 1)) / 4,
    })),
  );
}

async function placeOrder(client: FlotillaClient, number: number): Promise<void> {
  const customer = CUSTOMERS[number % CUSTOMERS.length];
  const total = ((number * 7919) % 24_000) / 100;
  const sku = `ROPE-${10 + (number % 9)}`;
  const namespace = `/orders/${REGIONS[number % REGIONS.length]}/${number}`;
  const order = await client.produce({
    namespace,
    type: 'placed',
    data: { customer, total, currency: 'EUR', items: [sku] },
  });
  const payment = await client.produce({
    namespace: `/payments/${number}`,
    type: 'captured',
    parentId: order.id,
    data: { amount: total, method: 'card' },
  });
  await client.respond(order, [
    { namespace: `/inventory/${sku}`, type: 'reserved', data: { order: number, left: number % 83 } },
  ]);
  if (number % 2 === 0)
    await client.respond(payment, [
      { namespace: `/shipments/${number}`, type: 'dispatched', data: { carrier: 'post', parcels: 1 } },
      { namespace: `/customers/${customer}`, type: 'notified', data: { template: 'order-shipped', order: number } },
    ]);
}

export async function runShop(connect: Connect, incident: Incident, signal: AbortSignal): Promise<void> {
  const shop = connect('shop');
  const clicks = connect('clicks');
  const telemetry = connect('telemetry');
  const errors = [...ERRORS];
  const bill = (): Promise<void> =>
    connect('shop')
      .group('billing', { glob: '/orders/**' })
      .run(
        async (delivery) => {
          const error = incident.hasStarted && errors.pop();
          await (error ? delivery.park(error) : sleep(incident.hasStarted ? 3000 : 100));
        },
        { signal, concurrency: 1 },
      );
  const project = (name: string, handler: ProjectionHandler<Event>, batchSize?: number): Promise<void> =>
    connect('shop')
      .projection(name, { glob: '/orders/**' })
      .run(handler, { signal, batchSize, onError: () => undefined });
  const projections = [
    project('order-history', () => undefined),
    project('search-index', () => sleep(incident.hasStarted ? 3000 : 0), 1),
    project('revenue', () => {
      if (incident.hasStarted)
        throw new Error('insert or update on table "revenue" violates foreign key constraint "revenue_customer_fkey"');
    }),
  ];
  const produce = async (): Promise<void> => {
    for (let tick = 0; !signal.aborted; tick++) {
      const batch = (size: number, period: number) =>
        Array.from({ length: size * (1 + 0.25 * Math.sin(tick / period)) }, () => ({
          namespace: '/web',
          data: 'sample',
        }));
      await Promise.all([
        clicks.append(batch(400, 17)),
        telemetry.append(batch(500, 29)),
        sleep(200),
        tick % 6 === 0 && placeOrder(shop, 1030 + tick / 6),
      ]);
    }
  };
  const read = async (): Promise<void> => {
    for await (const _ of clicks.tail({ signal }));
  };
  await Promise.all([
    ...projections,
    bill(),
    bill(),
    shop.group('analytics', { glob: '/**/*' }).run(() => undefined, { signal }),
    produce(),
    read().catch((error) => signal.aborted || Promise.reject(error)),
  ]);
}

/** Starts the incident, and a worker whose jobs all fail. */
export function runIncident(connect: Connect, incident: Incident, signal: AbortSignal): Promise<void> {
  incident.hasStarted = true;
  return connect('shop')
    .group('mailer', { glob: '/carts/**', orderBy: '/carts/{id}', backoffMs: 240_000 })
    .run(
      () => {
        throw new Error('SMTP refused the login');
      },
      { signal, consumerName: 'mailer-1', onFailure: () => undefined },
    );
}
