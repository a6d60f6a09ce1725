import { setFlagsFromString } from 'node:v8';

/** V8 does not promise that a flag keeps its meaning, or that it is safe to change while the process runs. */
const TESTED_MAJORS: readonly number[] = [26];

/**
 * Changes a V8 flag, unless this major version of Node.js is untested or the process was started with a value for the
 * flag. Returns whether it did.
 */
export function setV8Flag(flag: string): boolean {
  if (!TESTED_MAJORS.includes(Number.parseInt(process.versions.node, 10))) return false;
  if (process.execArgv.some((option) => nameOf(option) === nameOf(flag))) return false;
  setFlagsFromString(flag);
  return true;
}

function nameOf(flag: string): string {
  return flag.replaceAll('_', '-').replace(/^--(no-?)?|=.*/g, '');
}
