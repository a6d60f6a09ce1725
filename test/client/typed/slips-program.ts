/** Common slips with Zod definitions. Each comment holds text from the first 300 characters of the compiler's error. */
import { z } from 'zod';
import { type ClientOf, defineEvents, type FlotillaClient } from '../../../src/client/index.ts';

const line = z.object({ sku: z.string(), quantity: z.number().int(), cents: z.number() });
const customer = z.object({ customer: z.string(), currency: z.enum(['EUR', 'USD']) });
const shop = defineEvents({
  '/carts/{id}/opened': { data: customer, tags: ({ data }) => ({ customer: data.customer }) },
  '/carts/{id}/added': { data: line },
  '/carts/{id}/ordered': { data: z.object({ lines: z.array(line), note: z.string().optional() }) },
  '/carts/{id}/paid': { data: z.object({ by: z.enum(['card', 'cash']) }) },
  '/carts/{id}/cancelled': { data: z.object({ reason: z.string() }) },
  '/stock/{sku}/counted': { data: z.object({ count: z.number() }) },
});

export async function slips(client: ClientOf<typeof shop>, id: string): Promise<void> {
  const paid = shop.event('/carts/{id}/paid', { id }, { by: 'card' });
  // @ts-expect-error "/carts/{id}/cancelled"
  shop.event('/carts/{id}/canceled', { id }, { reason: 'late' });
  // @ts-expect-error parameter of type 'readonly
  await client.append(paid);
  // @ts-expect-error []' is not assignable
  await client.produce([paid]);
  // @ts-expect-error 'cart' does not exist
  shop.event('/carts/{id}/paid', { cart: id }, { by: 'card' });
  // @ts-expect-error 'currency' is missing
  shop.event('/carts/{id}/opened', { id }, { customer: 'ann' });
  // @ts-expect-error 'reson' does not exist
  shop.event('/carts/{id}/cancelled', { id }, { reson: 'late' });
  // @ts-expect-error /cart/7/paid
  await client.append([{ namespace: '/cart/7/paid', data: { by: 'card' } }]);
  // @ts-expect-error 'idempotenceKey' does not exist
  await client.produce(paid, { idempotenceKey: id });
  // @ts-expect-error 'limt' does not exist
  client.read({ limt: 1 });
  // @ts-expect-error 'orderby' does not exist
  client.group('billing', { orderby: '/carts/{id}' });
  // @ts-expect-error 'paylod' does not exist
  for await (const event of client.read()) event.paylod;
  const evolve = { '/carts/{id}/opened': () => 1, '/carts/{id}/added': () => 1, '/carts/{id}/ordered': () => 1 };
  // @ts-expect-error '"/carts/{id}/cancelled"' is missing
  shop.aggregate('/carts/{id}', { initial: () => 0, evolve: { ...evolve, '/carts/{id}/paid': () => 1 } });
  // @ts-expect-error /carts/{id}/opend
  shop.aggregate({ tags: ['customer'] }, { initial: () => 0, evolve: { '/carts/{id}/opend': () => 1 } });
  // @ts-expect-error is not assignable to type 'readonly
  await client.aggregate('/carts/7', 0, () => 1).change(() => paid);
}

const named = z.object({ name: z.string() });
// @ts-expect-error { name: number; }
defineEvents({ '/a': { version: 2, data: named, upcast: [() => ({ name: 7 })] }, '/b': { data: line } });
// @ts-expect-error { name: number; }
defineEvents({ '/a': { version: 2, data: named, upcast: [(old: { id: number }) => ({ name: old.id })] } });
// @ts-expect-error => string[]' is not assignable
defineEvents({ '/a': { data: named, tags: ({ data }) => [data.name] }, '/b': { data: line } });
// @ts-expect-error { schema:
defineEvents({ '/a': { schema: named }, '/b': { data: line } });

const date = z.union([z.date(), z.string()]).pipe(z.coerce.date());
// @ts-expect-error 'null' is not assignable
defineEvents({ '/a': { data: z.object({ at: date }) } }).event('/a', {}, { at: null });

export async function produceWithKey(client: FlotillaClient, idempotencyKey: string): Promise<void> {
  const paid = shop.event('/carts/{id}/paid', { id: 7 }, { by: 'card' });
  await client.produce(paid, { idempotencyKey });
  await (await client.openProducer('a')).produce(paid, { idempotencyKey });
  await client.typed(shop).produce(paid, { idempotencyKey, expectNone: { tags: { customer: 'ann' } } });
  await (await client.typed(shop).openProducer('a')).produce(paid, { idempotencyKey });
}

export async function enqueue(client: ClientOf<typeof shop>, isPaid: boolean): Promise<void> {
  const paid = shop.event('/carts/{id}/paid', { id: 7 }, { by: 'card' });
  const counted = shop.event('/stock/{sku}/counted', { sku: 'a' }, { count: 1 });
  const carts = client.group('carts', { glob: '/carts/**' });
  await carts.enqueue([paid, shop.event('/carts/{id}/cancelled', { id: 8 }, { reason: 'late' })]);
  await client.group('all').enqueue([paid, counted]);
  // @ts-expect-error is not assignable
  await carts.enqueue(counted);
  // @ts-expect-error is not assignable
  await carts.enqueue([paid, counted]);
  let next = paid;
  if (!isPaid) next = counted;
  await client.produce(next);
}
