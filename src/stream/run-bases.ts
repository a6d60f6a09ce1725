/** Retention keeps the base of a task's run for as long as it keeps an event that names it. See src/tasks/base.ts. */
import { compileFilter } from '../codecs/index.ts';
import type { Event } from '../event/index.ts';
import type { CounterRange } from '../state-machines/stream/index.ts';
import { RECORD_TYPES, TAGS, TASKS_ROOT, taskOfGroup, withDueCopies } from '../tasks/index.ts';
import { firstOf } from './base/stream-group.ts';
import { type ScannedLog, scanLog } from './lookup/log-scan.ts';

const RUN_GLOBS = withDueCopies([`${TASKS_ROOT}/*/*`]);

/**
 * Lowers `wanted` to the oldest base that an event from `wanted` on names. The events that this keeps in addition do
 * not count, or each base would keep the previous one.
 */
export async function firstNeededBase(log: ScannedLog, wanted: number): Promise<number> {
  const { groups, lastCounter } = log.group.state.machine;
  const { firstCounter } = firstOf(log.group);
  if (wanted <= firstCounter || !groups.all().some(({ name }) => taskOfGroup(name) !== undefined)) return wanted;
  for await (const { id, tags = [] } of tagged(log, ['base'], TAGS.base, [firstCounter, wanted - 1])) {
    const key = tags.findLast((tag) => tag.startsWith(TAGS.base) && tag !== TAGS.base);
    if (key === undefined) continue;
    for await (const _ of tagged({ ...log, limit: 1 }, RECORD_TYPES, key, [wanted, lastCounter])) return id.counter;
  }
  return wanted;
}

/** Only a worker can append these types, so no starter can hold retention. */
async function* tagged(
  log: ScannedLog,
  types: readonly string[],
  tag: string,
  range: CounterRange,
): AsyncGenerator<Event> {
  const filter = compileFilter({ globs: RUN_GLOBS, exclude: [], types, tags: [tag] });
  for await (const { events } of scanLog(log, filter, range)) yield* events;
}
