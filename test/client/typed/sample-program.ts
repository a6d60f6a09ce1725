/**
 * A program that is compiled but never run. test/package/client.test.ts compiles it against the published declarations,
 * and fails if a line that expects an error compiles, or if any other line does not.
 */
import * as v from 'valibot';
import { defineEvents, type EventOf, type FlotillaClient, type InputOf } from '../../../src/client/index.ts';
import { shop } from './shop.ts';

/** True if the two types are identical. */
type Same<One, Other> = (<T>() => T extends One ? 1 : 2) extends <T>() => T extends Other ? 1 : 2 ? true : false;
const same = <_ extends true>(): void => undefined;

type Placed = { customer: string; total: number };
type Paid = { by: 'card' | 'cash' };

export async function appends(client: FlotillaClient, id: string): Promise<void> {
  const typed = client.typed(shop);
  const data = { customer: 'ann', total: 42 };
  const placed: InputOf<typeof shop> = { namespace: '/orders/7/placed', data };
  await typed.produce(placed);
  await typed.produce({ namespace: `/orders/${id}/placed`, data, metadata: { source: 'web' } });
  await typed.produce({ namespace: '/ticks' });
  await typed.append([placed, { namespace: '/customers/ann', data: { email: 'a@b.c' } }], {
    expectNone: '/customers/ann',
  });
  // @ts-expect-error No such namespace.
  await typed.produce({ namespace: '/order/7/placed', data });
  // @ts-expect-error An arbitrary string may not be a defined namespace.
  await typed.produce({ namespace: id, data });
  // @ts-expect-error The data belongs to another namespace.
  await typed.append([{ namespace: '/orders/7/paid', data }]);
  // @ts-expect-error The data belongs to another namespace, even if the id is not a literal.
  await typed.append([{ namespace: `/orders/${id}/paid`, data }]);
  // @ts-expect-error A field has the wrong type.
  await typed.produce({ namespace: '/orders/7/placed', data: { customer: 'ann', total: '42' } });
  // @ts-expect-error The data is missing.
  await typed.produce({ namespace: '/customers/ann' });
}

export async function reads(client: FlotillaClient, id: string): Promise<void> {
  const typed = client.typed(shop);
  for await (const event of typed.read()) {
    same<Same<typeof event, EventOf<typeof shop>>>();
    switch (event.template) {
      case '/orders/{id}/placed':
        same<Same<typeof event.data, Placed>>();
        same<Same<typeof event.params, { readonly id: string }>>();
        break;
      case '/orders/{id}/paid':
        same<Same<typeof event.data, Paid>>();
        break;
      default:
        same<Same<typeof event.template, '/customers/{name}' | '/ticks'>>();
    }
  }
  for await (const { data } of typed.read({ glob: '/orders/*/paid', tail: true })) same<Same<typeof data, Paid>>();
  for await (const { data } of typed.read({ glob: '/orders/7/*' })) same<Same<typeof data, Placed | Paid>>();
  for await (const { data } of typed.read({ glob: `/orders/${id}/p[al]*` })) same<Same<typeof data, Placed | Paid>>();
  for await (const { data } of typed.read({ glob: `/orders/${id}/placed` })) same<Same<typeof data, Placed>>();
  for await (const { data } of typed.read({ glob: ['/orders/**', '/ticks'] }))
    same<Same<typeof data, Placed | Paid | undefined>>();
  for await (const event of typed.read({ glob: id })) same<Same<typeof event, EventOf<typeof shop>>>();
  for await (const event of typed.read({ glob: '/order/*' })) same<Same<typeof event, never>>();
}

export async function groups(client: FlotillaClient): Promise<void> {
  const billing = client.typed(shop).group('billing', { glob: '/orders/*/placed', order: 'all' });
  for await (const delivery of billing.deliveries()) same<Same<typeof delivery.event.data, Placed>>();
  await billing.run(async (delivery) => {
    const { id } = delivery.event.params;
    await delivery.respond([{ namespace: `/orders/${id}/paid`, data: { by: 'card' } }]);
    // @ts-expect-error The data belongs to another namespace.
    await delivery.respond([{ namespace: `/orders/${id}/paid`, data: delivery.event.data }]);
  });
}

export async function aggregates(client: FlotillaClient, id: string): Promise<void> {
  const order = client.typed(shop).aggregate(`/orders/${id}`, { total: 0, isPaid: false }, (state, event) => {
    same<Same<typeof event.template, '/orders/{id}/placed' | '/orders/{id}/paid'>>();
    return event.template === '/orders/{id}/paid'
      ? { ...state, isPaid: true }
      : { ...state, total: state.total + event.data.total };
  });
  const { isPaid } = await order.read();
  same<Same<typeof isPaid, boolean>>();
  await order.change(({ total }) => (total > 0 ? [{ namespace: `/orders/${id}/paid`, data: { by: 'cash' } }] : []));
  // @ts-expect-error The data is wrong.
  await order.change(() => [{ namespace: `/orders/${id}/paid`, data: { by: 'cheque' } }]);
  client.typed(shop).aggregate({ glob: ['/orders/*/paid', '/ticks'] }, 0, (count, event) => {
    same<Same<typeof event.template, '/orders/{id}/paid' | '/ticks'>>();
    return count + 1;
  });
}

/** Writes use the schema's input type, and reads return its output type. */
export async function changingSchemas(client: FlotillaClient): Promise<void> {
  const day = v.pipe(
    v.string(),
    v.transform((text) => new Date(text)),
  );
  const typed = client.typed(defineEvents({ '/days': v.object({ day }) }));
  await typed.produce({ namespace: '/days', data: { day: '2026-03-01' } });
  for await (const { data } of typed.read()) same<Same<typeof data, { day: Date }>>();
}

export function wrongDefinitions(): void {
  // @ts-expect-error The value is not a schema.
  defineEvents({ '/orders': 'object' });
}
