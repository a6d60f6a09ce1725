/** Like sample-program.ts, for definitions in the long form. */
import * as v from 'valibot';
import {
  type ClientOf,
  type CreatedEvent,
  defineEvents,
  type EventDefinitions,
  type EventOf,
  type EventSchemas,
  type FlotillaClient,
  type InputOf,
  type StateOf,
  type TagValues,
  type TypedClient,
} from '../../../src/client/index.ts';

type Same<One, Other> = (<T>() => T extends One ? 1 : 2) extends <T>() => T extends Other ? 1 : 2 ? true : false;
const same = <_ extends true>(): void => undefined;

const orders = defineEvents({
  '/orders/{id}/placed': {
    version: 2,
    data: v.object({ customer: v.string(), cents: v.number() }),
    upcast: [(old: { customer: string; euros: number }) => ({ customer: old.customer, cents: old.euros * 100 })],
    tags: ({ params, data }) => {
      same<Same<typeof params, { readonly id: string }>>();
      same<Same<typeof data, { customer: string; cents: number }>>();
      return { customer: data.customer };
    },
  },
  '/orders/{id}/paid': v.object({ by: v.picklist(['card', 'cash']) }),
  '/orders/{id}/shipped': {},
});
const shop = orders.merge(defineEvents({ '/stock/{sku}': v.number() }));

const Order = shop.aggregate('/orders/{id}', {
  initial: () => ({ id: '', due: 0 }),
  evolve: {
    '/orders/{id}/placed': (order, { data }) => ({ ...order, due: data.cents }),
    '/orders/{id}/paid': (order) => ({ ...order, due: 0 }),
    '/orders/{id}/shipped': (order) => order,
  },
});
const Spent = shop.aggregate(
  { tags: ['customer'] },
  { initial: () => 0, evolve: { '/orders/{id}/placed': (sum, { data }) => sum + data.cents } },
);
same<Same<StateOf<typeof Order>, { id: string; due: number }>>();
same<Same<Extract<EventOf<typeof shop>, { template: '/orders/{id}/shipped' }>['data'], undefined>>();
same<Same<CreatedEvent<'/other'> extends InputOf<typeof shop> ? true : false, false>>();

export async function commands(client: ClientOf<typeof shop>, id: string): Promise<void> {
  const events = [shop.event('/orders/{id}/paid', { id }, { by: 'card' })];
  events.push(client.event('/orders/{id}/shipped', { id: 7 }), shop.event('/stock/{sku}', { sku: 'a' }, 1));
  const aggregates = { order: client.aggregate(Order, { id }), spent: [client.aggregate(Spent, { customer: 'ann' })] };
  const receipt = await client.change(aggregates, ({ order, spent }) => {
    same<Same<typeof spent, number[]>>();
    return order.due > 0 ? events : [];
  });
  same<Same<NonNullable<typeof receipt>['state']['order'], StateOf<typeof Order>>>();
  for await (const delivery of client.group('g', { glob: '/orders/{id}/paid' }).deliveries()) {
    same<Same<typeof delivery.event.data, { by: 'card' | 'cash' }>>();
    await aggregates.order.change(() => events, { delivery });
  }
  for await (const { data } of client.read({ glob: shop.glob('/stock/{sku}', { sku: id }) }))
    same<Same<typeof data, number>>();
  await client.append([orders.event('/orders/{id}/shipped', { id }), { namespace: '/stock/a', data: 1 }]);
  client.read({ glob: id, tags: { customer: 'ann' } });
  client.aggregate(`/orders/${id}`, 0, (sum, event) => sum + event.params.id.length);
  client.aggregate({ glob: ['/orders/{id}/paid', '/stock/*'] }, 0, (sum) => sum + 1);
  client.aggregate({ glob: '/stock/*' }, 0, (sum, { data }) => sum + data);
  client.aggregate({ tags: ['customer:ann'] }, 0, (sum) => sum + 1);
}

const library = shop.merge(
  defineEvents({
    '/copies/{copy}/lent': {
      data: v.object({ member: v.optional(v.string()) }),
      tags: ({ params, data }) => (data.member ? { member: data.member } : { copy: params.copy }),
    },
    '/copies/{copy}/lost': { tags: () => ({ loss: 1 }) },
    '/copies/{copy}/added': v.string(),
  }),
);
const loans = { initial: () => 0, evolve: { '/copies/{copy}/lent': (count: number) => count + 1 } };

/** Tag names are checked only if both the definitions and the call spell them out. */
export function tagNames<Name extends 'copy' | 'member'>(client: FlotillaClient, name: Name, values: TagValues): void {
  client.typed(library).read({ tags: { customer: 'ann', member: ['ann'], copy: 7, loss: 1 } });
  client.typed(library).read({ tags: values });
  client.typed(library).read({ tags: ['other:7'] });
  library.aggregate({ tags: ['copy', 'member'] }, loans);
  library.aggregate({ tags: Object.keys(values) }, loans);
  library.aggregate({ tags: [name] }, loans);
  client.typed(library.merge(defineEvents({ '/a': { tags: () => values } }))).read({ tags: { other: 7 } });
  client
    .typed(defineEvents({ '/a': { tags: () => values }, '/b': { tags: () => ({ b: 1 }) } }))
    .read({ tags: { a: 7 } });
  client.typed(defineEvents({ '/a': {} })).read({ tags: { other: 7 } });
  client.typed(defineEvents({ '/a': v.number() })).read({ tags: { other: 7 } });
}

/** Each comment holds a part of the error message, which type-errors.long.test.ts checks. */
export function mistakes(client: ClientOf<typeof shop>, id: string): void {
  // @ts-expect-error "/orders/{id}/payed"
  shop.event('/orders/{id}/payed', { id }, { by: 'card' });
  // @ts-expect-error 'order' does not exist
  shop.event('/orders/{id}/paid', { order: id }, { by: 'card' });
  // @ts-expect-error "cheque"
  shop.event('/orders/{id}/paid', { id }, { by: 'cheque' });
  // @ts-expect-error 'euros' does not exist
  shop.event('/orders/{id}/placed', { id }, { customer: 'ann', euros: 1 });
  // @ts-expect-error no defined event matches /order/*
  client.read({ glob: '/order/*' });
  // @ts-expect-error "/orders/{id}/payed"
  client.group('g', { glob: ['/orders/{id}/placed', '/orders/{id}/payed'] });
  // @ts-expect-error no defined event matches /order/7
  client.aggregate('/order/7', 0, () => 0);
  // @ts-expect-error no defined event matches /stocks/*
  client.aggregate({ glob: '/stocks/*' }, 0, () => 0);
  // @ts-expect-error 'order' does not exist
  client.aggregate(Order, { order: id });
  // @ts-expect-error 'custmer' does not exist
  client.aggregate(Spent, { custmer: id });
  // @ts-expect-error 'custmer' does not exist
  client.read({ tags: { custmer: id } });
  // @ts-expect-error 'custmer' does not exist
  void client.erase({ tags: { custmer: id } });
  // @ts-expect-error '"membr"' is not assignable
  library.aggregate({ tags: ['copy', 'membr'] }, loans);
  // @ts-expect-error no defined template starts with /order/{id}
  shop.aggregate('/order/{id}', { initial: () => 0, evolve: {} });
  // @ts-expect-error '"/stock/{sku}"' is missing
  shop.aggregate('/stock/{sku}', { initial: () => 0, evolve: {} });
  // @ts-expect-error 'string' is not assignable to type 'number'
  shop.aggregate('/stock/{sku}', { initial: () => 0, evolve: { '/stock/{sku}': () => id } });
  // @ts-expect-error 'tgas' does not exist
  defineEvents({ '/b': {}, '/a': { data: v.number(), tgas: () => ({}) } });
  // @ts-expect-error 'string' is not assignable to type 'number'
  defineEvents({ '/a': { data: v.number(), version: 2, upcast: [() => id] } });
  // @ts-expect-error StandardSchema
  defineEvents({ '/a': { data: { total: v.number() } } });
}

/** Generic code written for 0.2.0 accepts both forms. */
export function generic<Schemas extends EventSchemas>(client: FlotillaClient, schemas: Schemas, glob: string): void {
  const events: EventDefinitions<Schemas> = defineEvents(schemas);
  const follow = <Any extends EventSchemas>(typed: TypedClient<Any>) =>
    typed.read({ glob: '/any/*', tags: { any: 1 } });
  const connect = <Any extends EventSchemas>(given: EventDefinitions<Any>): TypedClient<Any> => client.typed(given);
  follow(client.typed(events));
  follow(client.typed(shop));
  connect(shop).group('g', { glob });
}

export async function queries(client: ClientOf<typeof shop>, customer: string): Promise<void> {
  const query = { tags: { customer } };
  await client.append([], { expectNone: query });
  client.read({ anyOf: [query] });
  client.aggregate(query, 0, (count) => count + 1);
  // @ts-expect-error custmer
  await client.append([], { expectNone: [{ tags: { custmer: customer } }] });

  const Label = shop.aggregate(
    { tags: ['customer'], params: ['id'] },
    {
      initial: (key) => ({ text: key.customer }),
      evolve: { '/orders/{id}/placed': ({ text }, _, { id }) => ({ text: text + id }) },
    },
  );
  same<Same<StateOf<typeof Label>, { text: string }>>();
  client.aggregate(Spent, { customer, id: 7 });
  // @ts-expect-error 'id'
  client.aggregate(Label, { customer });
}

const byOrder = { tag: 'order' };
const computedOrder = defineEvents({ '/a/{id}': { tags: ({ params }) => ({ order: params.id }), orderBy: byOrder } });
const manualOrder = defineEvents({ '/a/{id}': { orderBy: { tag: 'manual' } } });
const mixedOrder = defineEvents({
  '/a/{id}': { tags: ({ params }) => ({ order: params.id }), orderBy: { tag: 'order' } },
  '/b/{id}': { tags: () => ({ account: 1 }), orderBy: { tag: 'account:' } },
  '/c/{id}': { orderBy: '/c/{id}' },
});
const wrongOrder = defineEvents({
  '/a/{id}': { tags: ({ params }) => ({ order: params.id }), orderBy: { tag: 'orderId' } },
  '/b': {},
});
computedOrder.event('/a/{id}', { id: 1 });
manualOrder.event('/a/{id}', { id: 1 });
mixedOrder.event('/a/{id}', { id: 1 });
// @ts-expect-error no definition derives the tag orderId
wrongOrder.event('/a/{id}', { id: 1 }, undefined);

interface DeclaredDefinitions {
  readonly '/a/{id}': { readonly type: string };
}
export const globsOf = (declared: DeclaredDefinitions) => defineEvents(declared).globs;
