/** Starts and reopens the child runs of a step, and finds out about those that will never report. */
import { hash } from 'node:crypto';
import { hasCode } from '../../base/index.ts';
import {
  type ChildReport,
  type Children,
  childId,
  childrenNamed,
  FENCE_TYPES,
  groupOfTask,
  inBatches,
  inspectRun,
  isOwnTag,
  type NewRunEvent,
  openIndexes,
  PARENT_KEY,
  type ParentLink,
  queueTags,
  type RunName,
  type RunStore,
  type RunView,
  retryRun,
  runNotFound,
  stepNamed,
  TAGS,
  tagValue,
  unfinishedIndexes,
} from '../../tasks/index.ts';
import type { Claim } from './claim.ts';
import type { TaskClient } from './client-store.ts';
import type { TaskDefinition } from './definition.ts';
import { reportOf } from './handover.ts';
import { watchEvent } from './watch.ts';

/** The inputs are not recorded, because a replay computes them again. */
export interface ChildWork {
  readonly task: TaskDefinition;
  readonly inputs: readonly unknown[];
  /** By index, once they are needed. A child that has started or succeeded has none. */
  starts?: readonly (NewRunEvent | undefined)[];
}

/** A batch of starts is sent once it has this many events or characters. */
const BATCH = { events: 2000, characters: 2 ** 21 };

/** A key that no other step of any run has, and that changes with a restart. */
export function stepKey({ task, id, record }: RunView, step: string): string {
  return hash('sha256', JSON.stringify([task, id, record.startId, record.restarts ?? 0, step])).slice(0, 32);
}

/** Returns the next batch of starts, and the index after it. Throws before the first batch if any input is invalid. */
export function nextStarts(view: RunView, children: Children, work: ChildWork): [NewRunEvent[], started: number] {
  work.starts ??= startEvents(view, children, work);
  const batch: NewRunEvent[] = [];
  let { started } = children;
  for (
    let characters = 0;
    started < work.starts.length && batch.length < BATCH.events && characters < BATCH.characters;
  ) {
    const start = work.starts[started++];
    if (start !== undefined) batch.push(start);
    characters += start?.data?.length ?? 0;
  }
  return [batch, started];
}

function startEvents(view: RunView, children: Children, { task, inputs }: ChildWork): (NewRunEvent | undefined)[] {
  const { tags } = view.record;
  const parent: ParentLink = { task: view.task, id: view.id, tags: queueTags(tags) };
  const link = { [PARENT_KEY]: JSON.stringify(parent) };
  const inherited = { tags: tags.filter(isOwnTag), priority: Number(tagValue(tags, TAGS.priority) ?? 0) };
  return inputs.map((input, at) => {
    if (at < children.started || children.results[at] !== null) return undefined;
    const start = task.startEvent(input, { id: childId(children, at), ...inherited }, `inputs[${at}]`);
    return { ...start, metadata: { ...start.metadata, ...link } };
  });
}

/** Without its consumer group, retention would not wait for a child. Its worker may have stored other limits. */
export async function createQueue(client: TaskClient, task: TaskDefinition): Promise<void> {
  const group = client.group(groupOfTask(task.name), task.settings);
  await group.create().catch((error: unknown) => {
    if (!hasCode(error, 'ALREADY_EXISTS') && !hasCode(error, 'PERMISSION_DENIED')) throw error;
  });
}

/** A child that is open, has succeeded, is missing or refuses stays as it is. The check that follows tells which. */
export async function reopenChildren(claim: Claim, children: Children): Promise<void> {
  const store: RunStore = {
    ...claim.store,
    // A child must not be reopened after its parent has ended, because nobody would cancel it.
    async append(events, expectNone, basis) {
      await claim.refresh();
      return await claim.store.append(events, [...expectNone, claim.filter(FENCE_TYPES)], basis);
    },
  };
  const reopen = (child: RunName): Promise<void> =>
    retryRun(store, child, children.reopen ?? 'retry', children.reopenId).catch((error: unknown) => {
      if (!hasCode(error, 'CONDITION_FAILED') && !hasCode(error, 'NOT_FOUND')) throw error;
    });
  await Array.fromAsync(inBatches(childrenNamed(children, unfinishedIndexes(children)), reopen));
  await claim.refresh();
}

/**
 * Appends the reports that children owe, and returns whether there were any. A child sends none if it is erased or if
 * an operator ends its job, and a report from before the parent's `retry()` no longer counts.
 */
export async function checkChildren(
  claim: Claim,
  name: string,
  children: Children,
  indexes: number[],
): Promise<boolean> {
  let hasFound = false;
  for await (const found of inBatches(childrenNamed(children, indexes), (child) => findReport(claim.store, child))) {
    if (found.every((report) => report === undefined)) continue;
    // An ordinary end comes with its report.
    await claim.refresh();
    const current = stepNamed(claim.view, name)?.children ?? children;
    const open = new Set(openIndexes(current).map((index) => childId(current, index)));
    const events = found.flatMap((report) => (report && open.has(report.id) ? claim.event('child', report) : []));
    if (events.length === 0) continue;
    hasFound = true;
    while (!(await claim.append([...events, watchEvent(claim, { ids: [], ignoresFailures: true })])));
  }
  if (hasFound) await claim.refresh();
  return hasFound;
}

async function findReport(store: RunStore, child: RunName): Promise<ChildReport | undefined> {
  const run = await inspectRun(store, child).catch((error: unknown) => {
    if (!hasCode(error, 'PERMISSION_DENIED')) throw error;
    return { outcome: undefined };
  });
  if (run !== undefined) return run.outcome && reportOf(child, run.outcome);
  const { name, code, message } = runNotFound(child);
  return { id: child.id, error: { name, code, message: `${message}, and only a retry with restart repeats it` } };
}
