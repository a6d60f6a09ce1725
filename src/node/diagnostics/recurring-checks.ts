import { type Finding, RECURRING_PAUSES, shellCommand } from '../../base/index.js';
import type { Stream } from '../../stream/index.js';

const OVERDUE_MS = 60_000;

/** Reports the recurring schedules that have stopped without being asked to, with one finding for each cause. */
export function checkRecurring(stream: string, { recurring, group }: Stream): Finding[] {
  const nowMs = group.time.now()?.earliestMs ?? 0;
  const affected = new Map<string, { readonly name: string; readonly command: string; count: number }>();
  const add = (
    problem: string,
    name: string,
    command = shellCommand`flotilla recurring list --stream ${stream}`,
  ): void => {
    const found = affected.get(problem) ?? { name, command, count: 0 };
    found.count++;
    affected.set(problem, found);
  };
  for (const schedule of recurring.all) {
    const { name, nextMs, last } = schedule;
    const pause = recurring.pauseOf(schedule);
    if (pause === 'manual') continue;
    const resume =
      pause === 'restored' ? shellCommand`flotilla recurring resume ${name} --stream ${stream}` : undefined;
    if (pause !== undefined) add(`is paused: ${RECURRING_PAUSES[pause]}`, name, resume);
    else if (nextMs < nowMs - OVERDUE_MS) add("is overdue; the leader's log has the cause", name);
    else if (nowMs > 0 && (last?.occurredMs ?? 0) > nowMs + OVERDUE_MS)
      add('last ran at a future time, because the clocks were wrong; delete it and set it again', name);
  }
  return Array.from(affected, ([problem, { name, command, count }]) => ({
    check: 'recurring',
    severity: 'warning',
    stream,
    evidence: `recurring schedule "${name}"${count > 1 ? ` (and ${count - 1} more)` : ''} ${problem}`,
    command,
  }));
}
