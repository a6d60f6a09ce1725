/** The program that follows the progress of a run. Each value is the time at which it was reported. */
import { builtClient } from '../harness/built-client.ts';
import { serve } from '../harness/instance.ts';

export interface FollowerOptions {
  readonly checkout: string;
  readonly hosts: string[];
  readonly name: string;
}

export type Steps = typeof steps;

const { checkout, hosts, name }: FollowerOptions = JSON.parse(process.argv[2] ?? '');
const { FlotillaClient, defineTask } = builtClient(checkout);
const task = new FlotillaClient({ hosts }).task(defineTask(name));

const steps = {
  /** Returns the delay of each value in milliseconds. All processes of a machine share this clock. */
  follow: (id: string): Promise<number[]> =>
    Array.fromAsync(task.get(id).progress(), ({ value }) => Number(process.hrtime.bigint() - BigInt(`${value}`)) / 1e6),
};

serve(steps);
