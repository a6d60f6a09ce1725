import { appendFileSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';

/** One file with the faults, the clients' errors and the logs of all nodes, in the order in which they happened. */
export class History {
  readonly path = join(mkdtempSync(join(tmpdir(), 'flotilla-progress-')), 'history.jsonl');

  add(row: Record<string, unknown>): void {
    appendFileSync(this.path, `${JSON.stringify({ time: new Date(Date.now()), ...row })}\n`);
  }

  discard(): void {
    rmSync(dirname(this.path), { recursive: true });
  }
}
