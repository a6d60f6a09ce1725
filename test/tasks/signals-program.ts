/** The types of signals and restarts. The compiler must report no error but the expected ones. */
import { z } from 'zod';
import { defineTask, type FlotillaClient, type Steps } from '../../src/client/index.ts';

declare const client: FlotillaClient;

const expense = defineTask('expense', {
  input: z.object({ cents: z.int(), note: z.string().default('') }),
  output: z.string(),
  signals: { approval: z.boolean(), due: z.string().transform((text) => new Date(text)) },
});
const run = client.task(expense).get('1');

await run.send('approval', true);
await run.send('due', '2027-01-01', { id: '1', start: { input: { cents: 1 } } });
await client.append([run.draft('approval', false)]);
// @ts-expect-error: the name is misspelled
await run.send('aproval', true);
// @ts-expect-error: the value is not a boolean
await run.send('approval', { approved: false });
// @ts-expect-error: the value belongs to another signal
run.draft('approval', '2027-01-01');
// @ts-expect-error: the input lacks a field
await run.send('approval', true, { id: '1', start: { input: {} } });

declare function anyTask(step: Steps): Promise<void>;
declare function approving(step: Steps<{ approval: boolean }>): Promise<void>;

await client.task(expense).work(async ({ cents }, step) => {
  const due: Date = await step.waitFor('due');
  // @ts-expect-error: a wait with a timeout can return undefined
  const isApproved: boolean = await step.waitFor('approval', { timeoutMs: 1 });
  // @ts-expect-error: the name is misspelled
  await step.waitFor('aproval');
  // @ts-expect-error: the input has another type
  step.restart({ cents: '1' });
  await anyTask(step);
  await approving(step);
  return isApproved ? due.toISOString() : step.restart({ cents });
});

// @ts-expect-error: the result is neither the output nor a restart
await client.task(expense).work(() => ({}));

await client.task(defineTask('parent')).work(async (_, step) => {
  const output: string = await step.call('child', expense, { cents: 1 });
  return [output, await step.waitFor('anything')];
});
