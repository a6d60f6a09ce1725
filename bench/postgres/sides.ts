/** Selects the stores of a comparison with PostgreSQL, and summarizes its rounds. */
import { median } from '../harness/figures.ts';
import { UsageError } from '../harness/options.ts';

export const SIDES = ['flotilla', 'postgres'] as const;
export type Side = (typeof SIDES)[number];
/** Measurements by name. Each name ends with its unit. */
export type Figures = Record<string, number>;
export type Round = Record<Side, Figures>;
type Figure = (round: Round) => number;

/** The directory of PostgreSQL's programs, which is required only if `sides` includes it. */
export function postgresBin(sides: readonly Side[]): string {
  const bin = process.env['POSTGRES_BIN'] ?? '';
  if (bin === '' && sides.includes('postgres'))
    throw new UsageError("POSTGRES_BIN: set it to the directory of PostgreSQL's programs, or use --only flotilla");
  return bin;
}

export function figure(side: Side, name: string): Figure {
  return (round) => round[side][name] ?? Number.NaN;
}

/** Divides the medians, so that a ratio agrees with the figures that are printed beside it. */
export function ratio(rounds: readonly Round[], top: Figure, bottom: Figure): number {
  return median(rounds.map(top)) / median(rounds.map(bottom));
}

/** The cell is empty if the figure was not measured. */
export function cell(value: number): string {
  return Number.isNaN(value) ? '' : value.toLocaleString('en-US', { maximumSignificantDigits: 3 });
}

export function namesIn(rounds: readonly Round[]): Set<string> {
  return new Set(rounds.flatMap(({ flotilla, postgres }) => Object.keys({ ...flotilla, ...postgres })));
}

export function printRatios(rounds: readonly Round[]): void {
  console.log('\n| Measurement | Flotilla | PostgreSQL | Ratio |\n|---|---|---|---|');
  for (const name of namesIn(rounds)) {
    const ours = figure('flotilla', name);
    const theirs = figure('postgres', name);
    const values = [median(rounds.map(ours)), median(rounds.map(theirs)), ratio(rounds, ours, theirs)];
    console.log(`| ${name} | ${values.map(cell).join(' | ')} |`);
  }
}
