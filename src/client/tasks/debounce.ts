/** Finds the other runs of a debounce key. The newest one runs, and no older one runs after it. */
import {
  inspectRun,
  loadRun,
  originalId,
  type RunFilter,
  type RunStore,
  type RunView,
  runIdOf,
  TAGS,
  tagValue,
  taskGlobs,
  withDueCopies,
} from '../../tasks/index.ts';

const STARTS_PER_PAGE = 10;

/** Selects the starts of a run's key, and the events of its admitted runs. Each tenant has its own keys. */
export function debounceFilters({ task, record: { tags } }: RunView): [starts: RunFilter, admitted: RunFilter] {
  const key = tagValue(tags, TAGS.debounce);
  const tenant = tags.filter((tag) => tag.startsWith(TAGS.tenant));
  const glob = withDueCopies(taskGlobs(task));
  return [
    { glob, types: ['start'], tags: [TAGS.debounce + key, ...tenant] },
    // Every event of an admitted run has this tag, so retention cannot hide one that is open.
    { glob, tags: [TAGS.admitted + key, ...tenant] },
  ];
}

/**
 * A run is `superseded` by a later one with its key, and `blocked` while the run that was admitted before it is open.
 * Otherwise an older run that takes longer could end last.
 */
export async function findRival(store: RunStore, view: RunView): Promise<'superseded' | 'blocked' | undefined> {
  const { task, record } = view;
  const [starts, admitted] = debounceFilters(view);
  if (await hasLaterRun(store, view, starts)) return 'superseded';
  const [previous] = (await store.read({ ...admitted, backwards: true, limit: 1 })).events;
  const id = previous && runIdOf(task, previous);
  const run = id === undefined || id === view.id ? undefined : await inspectRun(store, { task, id });
  if (run !== undefined && run.view.record.startId > record.startId) return 'superseded';
  return run !== undefined && run.outcome === undefined ? 'blocked' : undefined;
}

/** A start whose id was taken has done nothing, so it does not count. */
async function hasLaterRun(store: RunStore, { task, record }: RunView, starts: RunFilter): Promise<boolean> {
  for (let endBefore: string | undefined; ;) {
    const { events } = await store.read({ ...starts, endBefore, backwards: true, limit: STARTS_PER_PAGE });
    for (const start of events) {
      const [id, startId] = [runIdOf(task, start), originalId(start)];
      if (id === undefined || startId <= record.startId) continue;
      if (id === startId || (await loadRun(store, { task, id }))?.view.record.startId === startId) return true;
    }
    endBefore = events[STARTS_PER_PAGE - 1]?.id;
    if (endBefore === undefined || endBefore <= record.startId) return false;
  }
}
