import { test } from 'node:test';
import { surviveOutages } from '../support/faults/outages.ts';
import { scaled } from '../support/scale.ts';

/** Two in five outages are unresponsive nodes, which take more than a second each. */
const OUTAGES = Number(process.env['OUTAGES'] ?? scaled(20, 100));

test('a client leaks no resources across repeated outages of every kind', async (context) => {
  const grown = await surviveOutages(context, OUTAGES);
  context.diagnostic(`the heap has grown by ${grown} bytes over ${OUTAGES / 2} of them`);
});
