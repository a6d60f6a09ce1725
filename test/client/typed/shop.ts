/** Example event definitions for a shop, using a third-party schema library. */
import * as v from 'valibot';
import { defineEvents } from '../../../src/client/index.ts';

export const shop = defineEvents({
  '/orders/{id}/placed': v.object({ customer: v.string(), total: v.number() }),
  '/orders/{id}/paid': v.object({ by: v.picklist(['card', 'cash']) }),
  '/customers/{name}': v.object({ email: v.string() }),
  '/ticks': v.undefined(),
});
