import { type Counter, counter, firstWhere, LIMITS } from '../../src/base/index.ts';
import type { EventId } from '../../src/event/index.ts';

/** A run of events whose ids are consecutive and have one actor, both before and after the import. */
interface IdRun {
  readonly oldFirst: EventId;
  readonly newFirst: EventId;
  count: number;
}

/**
 * Maps the original ids of an export to their new ids. Original ids ascend, so a step back means that another export
 * has started, which clears the map. Beyond the size limit, the oldest entries are dropped.
 */
export class ImportedIds {
  private runs: IdRun[] = [];
  private last: Counter = counter(0);

  /** Records the new id of an imported event. */
  add(oldId: EventId, newId: EventId): void {
    if (oldId.counter <= this.last) this.runs = [];
    this.last = oldId.counter;
    const latest = this.runs.at(-1);
    if (
      latest !== undefined &&
      continues(latest.oldFirst, latest.count, oldId) &&
      continues(latest.newFirst, latest.count, newId)
    ) {
      latest.count++;
      return;
    }
    if (this.runs.length === LIMITS.importedStretches) this.runs = this.runs.slice(LIMITS.importedStretches / 2);
    this.runs.push({ oldFirst: oldId, newFirst: newId, count: 1 });
  }

  /** Returns undefined if the event was not imported or its entry has been dropped. */
  find(oldId: EventId): EventId | undefined {
    const stretch = this.runs[firstWhere(this.runs, ({ oldFirst }) => oldFirst.counter > oldId.counter) - 1];
    if (stretch === undefined || stretch.oldFirst.actor !== oldId.actor) return undefined;
    const offset = oldId.counter - stretch.oldFirst.counter;
    if (offset >= stretch.count) return undefined;
    return { counter: counter(stretch.newFirst.counter + offset), actor: stretch.newFirst.actor };
  }
}

function continues(first: EventId, count: number, id: EventId): boolean {
  return id.actor === first.actor && id.counter === first.counter + count;
}
