import { readFileSync } from 'node:fs';

const POLL_MS = 500;

/**
 * Calls `callback` once when the parent process exits. npm runs scripts through a shell that does not forward signals
 * and outlives a killed npm, so the grandparent is watched too if /proc is available (Linux).
 */
export function onParentGone(callback: () => void): void {
  const underNpm = process.env['npm_lifecycle_event'] !== undefined;
  const lineage = () => `${process.ppid} ${underNpm ? parentOf(process.ppid) : ''}`;
  const first = lineage();
  const watch = setInterval(() => {
    if (lineage() === first) return;
    clearInterval(watch);
    callback();
  }, POLL_MS);
  watch.unref();
}

function parentOf(pid: number): string | undefined {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
    // Read field 4. The command name in field 2 may contain spaces.
    return stat.slice(stat.lastIndexOf(')') + 2).split(' ')[1];
  } catch {
    return '';
  }
}
