import { readdirSync, readFileSync } from 'node:fs';
import { type DescriptorBudget, descriptorBudget } from '../../base/index.js';

/** The limit to assume on a system that has none. */
const UNLIMITED = 2 ** 20;

let budget: DescriptorBudget | undefined;

/**
 * Returns the budget derived from this process's open file limit, which Node.js raises to the hard limit at startup.
 */
export function processBudget(): DescriptorBudget {
  budget ??= descriptorBudget(Number(softLimit()) || UNLIMITED);
  return budget;
}

/** `open` is undefined if the system cannot list the descriptors. */
export function descriptorUsage(): { readonly limit: number; readonly open: number | undefined } {
  const { limit } = processBudget();
  try {
    // The listing includes its own descriptor.
    return { limit, open: readdirSync(process.platform === 'linux' ? '/proc/self/fd' : '/dev/fd').length - 1 };
  } catch {
    return { limit, open: undefined };
  }
}

function softLimit(): unknown {
  try {
    return /^Max open files\s+(\S+)/m.exec(readFileSync('/proc/self/limits', 'latin1'))?.[1];
  } catch {
    // A diagnostic report is much slower, but needs no /proc.
    const report: { userLimits?: Record<string, { soft: unknown }> } = process.report.getReport();
    return report.userLimits?.['open_files']?.soft;
  }
}
