/**
 * Lets the job of a child's report decide what to do without reading the parent's record. Take a map of four children:
 *
 *     1 wait     the parent's record
 *     2 watch    only the end of C wakes the parent
 *     3 child A  postponed: it is the first unread report, so its job keeps it and all later ones from retention
 *     4 child B  acknowledged, because report 3 precedes it
 *     5 child C  its job claims the parent, which reads reports 3 to 5
 *     6 wait
 *     7 watch    only the end of D wakes the parent
 *
 * When job 3 returns, the newest watch follows it, so it is acknowledged too. If job 5 is delivered again after a
 * crash, it may still own the parent. It then finds either watch 2, which names its child, or a later one that names
 * the job.
 */
import { hash } from 'node:crypto';
import {
  type ChildReport,
  dataOf,
  inspectRun,
  type NewRunEvent,
  type RunEvent,
  type RunName,
  type RunQuery,
  type RunStore,
  runEvent,
  runNamespace,
  TAGS,
} from '../../tasks/index.ts';
import type { Claim } from './claim.ts';

/** The data of a `watch` event. */
interface Watch {
  /** The job that owned the parent. */
  readonly job: string;
  /** The children whose end wakes the parent. Absent once the parent has ended. */
  readonly ids?: readonly string[];
  /** How long the parent is expected to wait. */
  readonly delayMs?: number;
  /** Without it, the failure of any child wakes the parent, because a worker of 0.9.0 would claim it for that. */
  readonly ignoresFailures?: boolean;
}

export function watchEvent({ view, delivery }: Claim, watch: Omit<Watch, 'job'>): NewRunEvent {
  return runEvent(view, 'watch', { job: delivery.event.id, ...watch }, [watchTag(view)]);
}

/** A search by type would pass all later reports of a parent, once for each report. */
function watchTag({ task, id }: RunName): string {
  return TAGS.watch + hash('sha256', `${task}/${id}`).slice(0, 16);
}

const POSTPONE_MS_MIN = 1000;

/** Says whether the job of a report must load the parent, can be acknowledged, or must be postponed for some time. */
export async function fateOfReport(
  store: RunStore,
  parent: RunName,
  event: RunEvent,
): Promise<'load' | 'done' | number> {
  const glob = [runNamespace(parent)];
  const newest = async (query: RunQuery): Promise<RunEvent | undefined> =>
    (await store.read({ glob, backwards: true, limit: 1, ...query })).events[0];
  const watch = await newest({ tags: [watchTag(parent)] });
  if (watch === undefined) return 'load';
  const { job, ids, delayMs = 0, ignoresFailures } = dataOf<Watch>(watch);
  if (job === event.id) return 'load';
  if (watch.id > event.id || ids === undefined) return 'done';
  const report = dataOf<ChildReport>(event);
  if (ids.includes(report.id) || (report.error !== undefined && !ignoresFailures)) return 'load';
  if ((await newest({ types: ['watch', 'child'], endBefore: event.id }))?.type === 'child') return 'done';
  const run = await inspectRun(store, parent);
  const isUnread = run !== undefined && run.outcome === undefined && run.view.record.readThrough < event.id;
  return isUnread ? Math.max(delayMs, POSTPONE_MS_MIN) : 'done';
}
