/** The ids and the states of a step's children. */
import type { RunName } from './layout.ts';
import type { Children, RunRecord } from './record.ts';

export function childId({ key, round, results }: Children, index: number): string {
  return `${key}.${results[index]?.[0] ?? round}.${index}`;
}

/** Whether some children must be started or reopened. */
export function needsWorker({ reopen, started, results }: Children): boolean {
  return reopen !== undefined || started < results.length;
}

export function childrenNamed(children: Children, indexes: readonly number[]): RunName[] {
  return indexes.map((index) => ({ task: children.task, id: childId(children, index) }));
}

/** The indexes of the children that have started, and have not succeeded. */
export function unfinishedIndexes({ results, started }: Children): number[] {
  return [...results.keys()].filter((index) => index < started && results[index] === null);
}

/** The indexes of the children that have started, and have not reported their end. */
export function openIndexes(children: Children): number[] {
  const failed = new Set(children.failure && children.failed);
  return unfinishedIndexes(children).filter((index) => !failed.has(index));
}

export function openChildren({ steps, leftovers }: RunRecord): RunName[] {
  const open = steps.flatMap(({ children }) => (children ? childrenNamed(children, openIndexes(children)) : []));
  return [...(leftovers?.children ?? []), ...open];
}
