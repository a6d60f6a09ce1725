import assert from 'node:assert/strict';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';

export interface Process {
  readonly pid: number;
}

const REPORT_TIMEOUT_MS = 60_000;

/** A script of this folder that runs first in each process started with `env`, and answers SIGUSR2 with a file. */
export class Preload<Report> implements Disposable {
  private readonly directory = mkdtempSync(join(tmpdir(), 'flotilla-bench-counts-'));
  private readonly remove = (): void => rmSync(this.directory, { recursive: true, force: true });
  readonly env: NodeJS.ProcessEnv;

  constructor(script: string, variables: NodeJS.ProcessEnv = {}) {
    const path = fileURLToPath(new URL(script, import.meta.url));
    this.env = {
      ...process.env,
      ...variables,
      BENCH_COUNTS_DIRECTORY: this.directory,
      NODE_OPTIONS: `${process.env['NODE_OPTIONS'] ?? ''} --require ${JSON.stringify(path)}`,
    };
    process.once('exit', this.remove);
  }

  signal(processes: readonly Process[]): Promise<Report[]> {
    return Promise.all(processes.map(({ pid }) => this.reportOf(pid)));
  }

  [Symbol.dispose](): void {
    process.off('exit', this.remove);
    this.remove();
  }

  private async reportOf(pid: number): Promise<Report> {
    const file = join(this.directory, String(pid));
    rmSync(file, { force: true });
    process.kill(pid, 'SIGUSR2');
    const timeout = AbortSignal.timeout(REPORT_TIMEOUT_MS);
    while (!existsSync(file)) {
      assert.ok(!timeout.aborted, `process ${pid} did not report its counts`);
      await sleep(5);
    }
    return JSON.parse(readFileSync(file, 'utf8'));
  }
}
