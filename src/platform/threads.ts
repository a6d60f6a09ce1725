import { constants, getPriority, setPriority } from 'node:os';
import { systemCodeOf } from './system.ts';

/** Gives other threads precedence over the calling one. Outside Linux, a priority would apply to the whole process. */
export function lowerThreadPriority(): void {
  if (process.platform !== 'linux') return;
  try {
    setPriority(Math.max(getPriority(), constants.priority.PRIORITY_BELOW_NORMAL));
  } catch (error) {
    // A sandbox may deny the system call, which only affects speed.
    if (systemCodeOf(error) === undefined) throw error;
  }
}
