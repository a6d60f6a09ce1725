/**
 * Usage: node scripts/sim-long.ts [--minutes 30] [--from SEED] [--steps 20000]
 *
 * Simulates consecutive seeds on all cores and prints scenario counts under their `flotilla sim --json` keys. The first
 * seed defaults to a value derived from the current time, so each run covers new seeds. If an invariant fails, prints a
 * command to reproduce the failure and exits with code 1.
 */

import { spawn } from 'node:child_process';
import { availableParallelism } from 'node:os';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { setup } from './setup.ts';

const COMMAND = fileURLToPath(new URL('../cli/flotilla.cjs', import.meta.url));
/** The number of seeds per process. After about fifty seeds, the code is optimized and runs twice as fast. */
const SHARE = 500;
const PROGRESS_EVERY_MS = 60_000;

const { values } = parseArgs({
  options: {
    minutes: { type: 'string', default: '30' },
    from: { type: 'string', default: String((Math.floor(Date.now() / 1000) % 2_000_000) * 1000) },
    steps: { type: 'string', default: '20000' },
  },
});
const minutes = Number(values.minutes);
if (!(minutes > 0)) {
  process.stderr.write('sim:long: --minutes must be a positive number\n');
  process.exit(2);
}
await setup();

const beginMs = performance.now();
const endMs = beginMs + minutes * 60_000;
const total = { seeds: 0, steps: 0, violations: 0, figures: new Map<string, number>() };
let next = Number(values.from);
let loggedMs = beginMs;
process.stdout.write(
  `starting at seed ${next}, ${values.steps} steps each, for ${minutes} minutes on ${availableParallelism()} cores\n`,
);
await Promise.all(Array.from({ length: availableParallelism() }, worker));
process.stdout.write(`${summary()}\n`);
for (const [name, count] of total.figures) process.stdout.write(`  ${name.padEnd(20)} ${count}\n`);
process.exitCode = total.violations > 0 ? 1 : 0;

async function worker(): Promise<void> {
  while (performance.now() < endMs) {
    const first = next;
    next += SHARE;
    await simulate(first, first + SHARE - 1);
  }
}

async function simulate(first: number, last: number): Promise<void> {
  const args = [COMMAND, 'sim', '--seeds', `${first}..${last}`, '--steps', values.steps, '--json'];
  const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] });
  const closed = new Promise((resolve) => child.on('close', resolve));
  let hasFound = false;
  for await (const line of createInterface({ input: child.stdout })) {
    const result = JSON.parse(line);
    hasFound ||= result.message !== undefined;
    count(result);
    if (performance.now() >= endMs) child.kill('SIGKILL');
  }
  const code = await closed;
  if (code === 0 || (code === 1 && hasFound) || child.killed) return;
  total.violations++;
  process.stdout.write(`the process for seeds ${first} to ${last} exited with code ${code}\n`);
}

function count({
  steps,
  step,
  figures,
  message,
}: {
  steps?: number;
  step?: number;
  figures?: Record<string, number>;
  message?: string;
}) {
  total.seeds++;
  total.steps += steps ?? step ?? 0;
  for (const [name, met] of Object.entries(figures ?? {}))
    total.figures.set(name, (total.figures.get(name) ?? 0) + met);
  if (message !== undefined) {
    total.violations++;
    process.stdout.write(`${message}\n\n`);
  }
  if (performance.now() - loggedMs < PROGRESS_EVERY_MS) return;
  loggedMs = performance.now();
  process.stderr.write(`${summary()}\n`);
}

function summary(): string {
  const seconds = (performance.now() - beginMs) / 1000;
  const violations = total.violations === 1 ? '1 violation' : `${total.violations} violations`;
  return `${total.seeds} seeds, ${total.steps} steps, ${Math.round(total.steps / seconds)} steps/s, ${violations}`;
}
