import { type Finding, RECURRING_PAUSES, shellCommand } from '../../base/index.js';
import { type Stream, timingRefusalOf, weekdayWarningOf } from '../../stream/index.js';

const OVERDUE_MS = 60_000;
const NAMES_MAX = 20;

/** Reports the recurring schedules that have stopped unasked or may run at wrong times, with one finding per cause. */
export function checkRecurring(stream: string, { recurring, group }: Stream): Finding[] {
  const nowMs = group.time.now()?.earliestMs ?? 0;
  const affected = new Map<string, { readonly names: string[]; readonly command: string }>();
  const add = (
    problem: string,
    name: string,
    command = shellCommand`flotilla recurring list --stream ${stream}`,
  ): void => {
    const found = affected.get(problem) ?? { names: [], command };
    found.names.push(name);
    affected.set(problem, found);
  };
  for (const schedule of recurring.all) {
    const { name, nextMs, last, timing } = schedule;
    const refusal = timingRefusalOf(timing);
    if (refusal !== undefined) add(`may run at the wrong times, and would be refused if it were new: ${refusal}`, name);
    const warning = weekdayWarningOf(timing);
    if (warning !== undefined) add(`may run on the wrong days: ${warning}`, name);
    const pause = recurring.pauseOf(schedule);
    if (pause === 'manual') continue;
    const resume =
      pause === 'restored' ? shellCommand`flotilla recurring resume ${name} --stream ${stream}` : undefined;
    if (pause !== undefined) add(`is paused: ${RECURRING_PAUSES[pause]}`, name, resume);
    else if (nextMs < nowMs - OVERDUE_MS) add("is overdue; the leader's log has the cause", name);
    else if (nowMs > 0 && (last?.occurredMs ?? 0) > nowMs + OVERDUE_MS)
      add('last ran at a future time, because the clocks were wrong; delete it and set it again', name);
  }
  return Array.from(affected, ([problem, { names, command }]) => ({
    check: 'recurring',
    severity: 'warning',
    stream,
    evidence: `recurring schedule ${listed(names)} ${problem}`,
    command,
  }));
}

function listed(names: readonly string[]): string {
  const [first = '', ...others] = names.slice(0, NAMES_MAX).map((name) => `"${name}"`);
  if (names.length > NAMES_MAX) others.push(`${names.length - NAMES_MAX} more`);
  return others.length === 0 ? first : `${first} (and ${others.join(', ')})`;
}
