/** A program that is compiled but never run. It derives types from functions, as programs for earlier releases do. */
import { z } from 'zod';
import { type CreatedEvent, defineEvents, type FlotillaClient } from '../../../src/client/index.ts';

const schemas = {
  '/orders/{id}/placed': z.object({ total: z.number() }),
  '/orders/{id}/refunded': z.object({ total: z.number(), reason: z.string() }),
};
const shop: ReturnType<typeof defineEvents<typeof schemas>> = defineEvents(schemas);
export const given: Parameters<typeof defineEvents<typeof schemas>> = [schemas];
export const wrapped = (...all: Parameters<typeof defineEvents>): ReturnType<typeof defineEvents> =>
  defineEvents(...all);
export const mapped = [schemas].map(defineEvents).map(({ globs }) => globs);
export const assigned: (all: typeof schemas) => { globs: readonly string[] } = defineEvents;

export async function inputs(client: FlotillaClient): Promise<number[]> {
  const typed = client.typed(shop);
  const producer = await typed.openProducer('till');
  type Input =
    | Parameters<typeof typed.produce>[0]
    | Parameters<typeof typed.append | typeof typed.publish | typeof producer.append | typeof shop.encode>[0][number];
  const created = shop.event('/orders/{id}/placed', { id: 7 }, { total: 1 });
  const annotated: CreatedEvent<keyof typeof schemas> = created;
  const all: Input[] = [{ namespace: '/orders/7/placed', data: { total: 1 } }, created, annotated];
  await typed.append(all);
  await client.produce(created);
  return all.map(({ data }) => data.total);
}
