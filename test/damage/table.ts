/** The result of a case. `skipped`: the target file does not exist, or the corruption would not change it. */
export type Outcome =
  | 'started normally'
  | 'rebuilt a segment'
  | 'resynced from peers'
  | 'replaced the replica'
  | 'refused to start'
  | 'rejected some reads'
  | 'served correct data'
  | 'skipped'
  | 'FAILED';

export interface Row {
  readonly name: string;
  readonly outcome: Outcome;
  readonly note: string;
  readonly durationMs: number;
}

export class Table {
  private readonly rows: Row[] = [];
  private readonly beginMs = performance.now();

  add(row: Row): void {
    this.rows.push(row);
    const { name, outcome, note, durationMs } = row;
    process.stdout.write(
      `${outcome.padEnd(20)}  ${name}${note === '' ? '' : `: ${note}`}, ${(durationMs / 1000).toFixed(1)} s\n`,
    );
  }

  get failed(): boolean {
    return this.rows.some(({ outcome }) => outcome === 'FAILED');
  }

  /** Prints the count of each outcome, and repeats the failed cases. */
  print(title: string): void {
    const counts = new Map<Outcome, number>();
    for (const { outcome } of this.rows) counts.set(outcome, (counts.get(outcome) ?? 0) + 1);
    const lines = [...counts].map(([outcome, count]) => `${String(count).padStart(5)}  ${outcome}\n`);
    const failed = this.rows
      .filter(({ outcome }) => outcome === 'FAILED')
      .map(({ name, note }) => `FAILED ${name}: ${note}\n`);
    const seconds = Math.round((performance.now() - this.beginMs) / 1000);
    process.stdout.write(`\n${title}: ${this.rows.length} cases in ${seconds} s\n${lines.join('')}${failed.join('')}`);
  }
}
