/** Reads CPU times from /proc, so it needs Linux. */
import { readdirSync, readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { sum } from './figures.ts';

const TICK_US = 10_000;

/** Includes threads and child processes that have exited. */
export const cpuTimeUs = (pid: number): number => statusOf(pid).timeUs;

/** The total of these processes and their running children. */
export function cpuTimeWithChildrenUs(pids: readonly number[]): number {
  let totalUs = 0;
  for (const pid of readdirSync('/proc').map(Number).filter(Number.isInteger)) {
    try {
      const { parent, timeUs } = statusOf(pid);
      if (pids.includes(pid) || pids.includes(parent)) totalUs += timeUs;
    } catch (error) {
      // Any other process may exit after it was listed.
      if (pids.includes(pid)) throw error;
    }
  }
  return totalUs;
}

export function ownCpuTimeUs(): number {
  const { user, system } = process.cpuUsage();
  return user + system;
}

const IDLE_SHARE = 0.1;
const IDLE_PERIODS_MAX = 30;

/** Waits until servers have used little CPU time for one period, but for at most 30 periods. */
export async function untilIdle(servers: { cpuTimeUs(): number }, periodSeconds: number): Promise<void> {
  for (let period = 0; period < IDLE_PERIODS_MAX; period++) {
    const beforeUs = servers.cpuTimeUs();
    await sleep(1000 * periodSeconds);
    if (servers.cpuTimeUs() - beforeUs <= IDLE_SHARE * 1e6 * periodSeconds) return;
  }
}

function statusOf(pid: number): { parent: number; timeUs: number } {
  const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  return { parent: Number(fields[1]), timeUs: sum(fields.slice(11, 15).map(Number)) * TICK_US };
}
