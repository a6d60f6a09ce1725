import { type Finding, RECURRING_PAUSES, shellCommand } from '../../base/index.ts';
import { type Stream, timingRefusalOf } from '../../stream/index.ts';

const NAMES_MAX = 20;
const AHEAD = 'waits for a future time, because the clocks are or were wrong';

/** Reports the recurring schedules that have stopped unasked or may run at wrong times, with one finding per cause. */
export function checkRecurring(stream: string, { recurring }: Stream): Finding[] {
  const affected = new Map<string, { readonly names: string[]; readonly command: string }>();
  const add = (
    problem: string,
    name: string,
    command = shellCommand`flotilla recurring list --stream ${stream}`,
  ): void => {
    affected.getOrInsert(problem, { names: [], command }).names.push(name);
  };
  for (const schedule of recurring.all) {
    const { name, timing } = schedule;
    const refusal = timingRefusalOf(timing);
    if (refusal !== undefined) add(`may run at the wrong times, and would be refused if it were new: ${refusal}`, name);
    const stop = recurring.stopOf(schedule);
    const resume = stop === 'restored' ? shellCommand`flotilla recurring resume ${name} --stream ${stream}` : undefined;
    if (stop === 'overdue') add("is overdue; the leader's log has the cause", name);
    else if (stop === 'ahead' && 'everyMs' in timing) add(`${AHEAD}; its next run is corrected within an hour`, name);
    else if (stop === 'ahead') add(`${AHEAD}; delete it and set it again, which can repeat an occurrence`, name);
    else if (stop !== undefined) add(`is paused: ${RECURRING_PAUSES[stop]}`, name, resume);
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
