import { readdirSync, readlinkSync } from 'node:fs';
import { setImmediate as turn } from 'node:timers/promises';
import { until } from './until.ts';

/** Counts the resources that keep this process alive, by type, and all its sockets, including unreferenced ones. */
export function openResources(): Record<string, number> {
  const counts: Record<string, number> = { sockets: socketCount() };
  for (const kind of process.getActiveResourcesInfo()) {
    // Ignore immediates, because the polling code creates some.
    if (kind !== 'Immediate') counts[kind] = (counts[kind] ?? 0) + 1;
  }
  return counts;
}

/**
 * Waits up to 5 s until no resource count exceeds its value in `before`. On an idle machine this takes under a second.
 */
export async function untilReleased(before: Readonly<Record<string, number>>): Promise<void> {
  // Give deferred connection attempts a chance to start.
  for (let turns = 0; turns < 20; turns++) await turn();
  await until(
    'all resources are released',
    () => Object.entries(openResources()).every(([kind, count]) => count <= (before[kind] ?? 0)),
    {
      state: () => `before: ${JSON.stringify(before)}, now: ${JSON.stringify(openResources())}`,
    },
  );
}

/** Returns 0 on systems without /proc, so only the active resources are compared there. */
function socketCount(): number {
  try {
    return readdirSync('/proc/self/fd').filter((name) => isSocket(`/proc/self/fd/${name}`)).length;
  } catch {
    return 0;
  }
}

function isSocket(path: string): boolean {
  try {
    return readlinkSync(path).startsWith('socket:');
  } catch {
    // The descriptor belonged to the directory listing and is already closed.
    return false;
  }
}
