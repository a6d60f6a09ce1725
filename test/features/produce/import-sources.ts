import type { EventInput, ImportRow, ImportSource } from '../../../src/client/index.ts';

export const upTo = (last: number): number[] => Array.from({ length: last }, (_, at) => at + 1);

export function rowOf(id: number): { cursor: number; event: EventInput } {
  return { cursor: id, event: { namespace: `/rows/${id}`, data: id } };
}

/** With `waits`, each row is a batch. */
export function sourceOf(ids: readonly number[], extra: Pick<ImportRow, 'waits'> = {}): ImportSource<number> {
  return (cursor = 0) => ids.filter((id) => id > cursor).map((id) => ({ ...rowOf(id), ...extra }));
}
