import { test } from 'node:test';
import { surviveOutages } from '../support/faults/outages.js';
import { scaled } from '../support/scale.js';

/** Two of five are silences, which take more than a second each. */
const OUTAGES = Number(process.env['OUTAGES'] ?? scaled(20, 100));

test('outages of every kind, one after another, leave nothing behind in a client', async (context) => {
  const grown = await surviveOutages(context, OUTAGES);
  context.diagnostic(`the heap has grown by ${grown} bytes over ${OUTAGES / 2} of them`);
});
