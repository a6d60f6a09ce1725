import { BUDGET_NAMES, type BudgetName, type BudgetUse } from '../base/index.js';
import type { Metrics } from '../telemetry/index.js';

/** Updates the usage and limit gauges of each budget on every scrape. */
export function mirrorBudgets(metrics: Metrics, budgets: Readonly<Record<BudgetName, BudgetUse>>): void {
  metrics.onCollect(() => {
    for (const name of BUDGET_NAMES) {
      metrics.budgetUsed.set(name, budgets[name].used);
      metrics.budgetLimit.set(name, budgets[name].limit);
    }
  });
}
