import { readdirSync, readFileSync } from 'node:fs';
import { isWindows } from './system.ts';

/** Returns this process's limit of open files, which Node.js raises to the hard limit, or undefined if it has none. */
export function openFileLimit(): number | undefined {
  return isWindows() ? undefined : Number(softLimit()) || undefined;
}

/** Returns undefined if the system cannot list the descriptors. */
export function openFileCount(): number | undefined {
  try {
    // Listing the directory uses one descriptor, which is not counted.
    return readdirSync(process.platform === 'linux' ? '/proc/self/fd' : '/dev/fd').length - 1;
  } catch {
    return undefined;
  }
}

function softLimit(): unknown {
  try {
    if (process.platform === 'linux')
      return /^Max open files\s+(\S+)/m.exec(readFileSync('/proc/self/limits', 'latin1'))?.[1];
  } catch {
    // /proc is not mounted.
  }
  return diagnosticReport().userLimits?.['open_files']?.soft;
}

/** By default, a report makes a blocking reverse DNS lookup for each open socket. */
function diagnosticReport(): { userLimits?: Record<string, { soft: unknown }> } {
  const { report } = process;
  const before: unknown = Reflect.get(report, 'excludeNetwork');
  Reflect.set(report, 'excludeNetwork', true);
  try {
    return report.getReport();
  } finally {
    Reflect.set(report, 'excludeNetwork', before);
  }
}
