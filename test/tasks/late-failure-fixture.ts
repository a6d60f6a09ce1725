/**
 * Runs handlers that await a failed step only after a sleep. It prints their outputs, and the unhandled rejections,
 * which would end a worker's process. A test runner has its own listener for those.
 */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { defineTask, Permanent } from '../../src/client/index.ts';
import { DAY, taskCluster } from './support.ts';

const unhandled: string[] = [];
process.on('unhandledRejection', (error) => unhandled.push(error.message));

const refuse = () => Promise.reject(new Permanent('sold out'));
const child = defineTask('child');
const book = (step) => step.run('book', refuse);
const BOOKINGS = {
  'the step itself': book,
  'an async function': async (step) => await book(step),
  'then()': (step) => book(step).then(() => 'booked'),
  'Promise.all()': (step) => Promise.all([book(step)]),
  'another error': (step) => book(step).catch(({ cause }) => Promise.reject(new Error(cause.message))),
  'a child': async (step) => await step.call('book', child, null),
};

await using kit = await taskCluster();
kit.work(child, refuse);
const task = kit.serve('trip', async (name, step) => {
  const booking = BOOKINGS[name](step);
  await step.sleep('first', DAY);
  await step.sleep('second', DAY);
  return await booking.catch(({ message }) => /sold out$/.exec(message)?.[0]);
});
const runs = await Promise.all(Object.keys(BOOKINGS).map((id) => task.start(id, { id })));
await kit.cluster.advanceTime(3 * DAY);
const outputs = await Promise.all(runs.map((run) => run.result()));

const [recovered, reported] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
const open = kit.serve('open', async (_, step) => {
  await book(step).catch(() => recovered.resolve());
  await reported.promise;
});
const run = await open.start(null);
await recovered.promise;
void Promise.reject(new Error('a bug outside any handler'));
await nextTurn();
reported.resolve();
await run.result();
process.stdout.write(JSON.stringify({ outputs, unhandled }));
