/**
 * The worker process of one deployment, which starts working when its input is closed. It prints a line for each call
 * of a step's function, and one with the number of running steps when it gets SIGTERM.
 *
 * After its first `freeCalls`, each step lasts until then. So on any machine, the signal finds runs in their steps.
 */
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { defineTask, FlotillaClient } from '../../../src/client/index.ts';
import { preventExitDeadlock } from '../../../src/platform/index.ts';

preventExitDeadlock();

const [hosts, concurrency, freeCalls] = process.argv.slice(2);
const stopping = new AbortController();
const stopped = once(stopping.signal, 'abort');
let calls = 0;
let running = 0;

function print(line: object): void {
  process.stdout.write(`${JSON.stringify(line)}\n`);
}

async function work(id: string, index: number, signal: AbortSignal): Promise<number> {
  const isHeld = ++calls > Number(freeCalls);
  print({ id, index, isHeld });
  running++;
  if (isHeld) await stopped;
  await sleep(Number(id) % 20, undefined, { signal });
  running--;
  return process.pid;
}

async function handle(steps: number, step): Promise<number[]> {
  const pids: number[] = [];
  for (let index = 0; index < steps; index++)
    pids.push(await step.run(`step ${index}`, ({ signal }) => work(step.id, index, signal)));
  return pids;
}

process.once('SIGTERM', () => {
  print({ running });
  stopping.abort();
});

await text(process.stdin);
await using client = new FlotillaClient({ hosts });
await client.task(defineTask('order')).work(handle, { concurrency: Number(concurrency), signal: stopping.signal });
