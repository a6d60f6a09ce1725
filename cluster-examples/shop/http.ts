/** A small JSON API for the shop. It has no authentication. */
import { randomUUID } from 'node:crypto';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import { json } from 'node:stream/consumers';
import { FlotillaError } from 'flotilla/client';
import { z } from 'zod';
import { Refusal } from './events.ts';
import type { Shop } from './shop.ts';

const Listing = z.object({ cents: z.number(), limitPerCustomer: z.number(), quantity: z.number() });
const Registration = z.object({ name: z.string(), email: z.string() });
const Item = z.object({ sku: z.string(), quantity: z.number() });

async function route(shop: Shop, request: IncomingMessage, response: ServerResponse): Promise<unknown> {
  const url = new URL(request.url ?? '/', 'http://localhost');
  const [, resource, id = '', ...rest] = url.pathname.split('/').map(decodeURIComponent);
  const key = request.headersDistinct['idempotency-key']?.[0];
  // Keys are shared by all aggregates of a stream, so the path keeps different customers and commands apart.
  const idempotencyKey = key === undefined ? undefined : `${url.pathname} ${key}`;
  switch (`${request.method} ${[resource, id && ':id', rest[0]].filter(Boolean).join('/')}`) {
    case 'PUT products/:id': {
      const { cents, limitPerCustomer, quantity } = Listing.parse(await json(request));
      return { after: (await shop.list(id, cents, limitPerCustomer, quantity)).lastId };
    }
    case 'POST customers': {
      const { name, email } = Registration.parse(await json(request));
      const customer = randomUUID();
      return { customer, after: (await shop.register(customer, name, email))?.lastId };
    }
    case 'GET customers/:id':
      return await shop.overviewOf(id, url.searchParams.get('after') ?? undefined);
    case 'DELETE customers/:id':
      return { after: (await shop.forget(id)).lastId };
    case 'GET carts/:id': {
      const { state, position } = await shop.cartOf(id);
      response.setHeader('etag', `"${position}"`);
      return state;
    }
    case 'POST carts/:id/items': {
      const { sku, quantity } = Item.parse(await json(request));
      return (await shop.addItem(id, sku, quantity, { idempotencyKey }))?.state.cart;
    }
    case 'DELETE carts/:id/items':
      return (await shop.removeItem(id, rest[1] ?? ''))?.state ?? {};
    case 'POST carts/:id/checkout': {
      const expectPosition = request.headers['if-match']?.replaceAll('"', '');
      const receipt = await shop.checkOut(id, { idempotencyKey, expectPosition });
      return { order: receipt?.state.lastOrder, after: receipt?.lastId };
    }
    default:
      response.statusCode = 404;
      return { error: 'there is no such route' };
  }
}

function statusOf(error: unknown): number {
  if (error instanceof Refusal) return 409;
  if (error instanceof z.ZodError || error instanceof SyntaxError || error instanceof URIError) return 400;
  if (!(error instanceof FlotillaError)) return 500;
  return error.code === 'CONDITION_FAILED' ? 412 : error.code === 'INVALID_ARGUMENT' ? 400 : 503;
}

export function serverFor(shop: Shop) {
  return createServer((request, response) => {
    response.setHeader('content-type', 'application/json');
    void route(shop, request, response)
      .catch((error: unknown) => {
        response.statusCode = statusOf(error);
        return { error: error instanceof Error ? error.message : String(error) };
      })
      .then((body) => response.end(`${JSON.stringify(body)}\n`));
  });
}
