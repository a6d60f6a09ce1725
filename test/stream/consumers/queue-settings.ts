import type { TestContext } from 'node:test';
import { LIMITS } from '../../../src/base/index.ts';
import type { Fairness, StoredFilter } from '../../../src/state-machines/stream/index.ts';
import { GROUP_SETTINGS } from '../../support/fakes/consumer-group.ts';

export const BY_TENANT: Fairness = { by: { namespace: '/{tenant}' } };

export function priorities(...globs: string[]): StoredFilter[] {
  return globs.map((glob) => ({ ...GROUP_SETTINGS.filter, globs: [glob] }));
}

/** Changes some limits until the test ends. */
export function limit(context: TestContext, changes: Partial<Record<keyof typeof LIMITS, number>>): void {
  const before = { ...LIMITS };
  context.after(() => Object.assign(LIMITS, before));
  Object.assign(LIMITS, changes);
}
