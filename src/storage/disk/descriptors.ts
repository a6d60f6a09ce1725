import { type DescriptorBudget, descriptorBudget } from '../../base/index.ts';
import { openFileCount, openFileLimit } from '../../platform/index.ts';

/** The limit to assume on a system that has none. */
const UNLIMITED = 2 ** 20;

let budget: DescriptorBudget | undefined;

/** Returns the budget derived from this process's open file limit. */
export function processBudget(): DescriptorBudget {
  budget ??= descriptorBudget(openFileLimit() ?? UNLIMITED);
  return budget;
}

/** Returns the process's limit on file descriptors and the number that are open, if the system can list them. */
export function descriptorUsage(): { readonly limit: number; readonly open: number | undefined } {
  return { limit: processBudget().limit, open: openFileCount() };
}
