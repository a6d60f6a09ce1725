import { open, rm } from 'node:fs/promises';
import { join } from 'node:path';

const SAMPLES = 3;
const PAGE = new Uint8Array(4096).fill(1);

/** Measures how long a small durable write takes in a directory, even if the node is idle. */
export class SyncProbe {
  private readonly path: string;
  private running: Promise<number> | undefined;

  constructor(directory: string) {
    this.path = join(directory, 'sync-probe.tmp');
  }

  /** Concurrent callers share a measurement, so a hung disk blocks only one thread. */
  fastestMs(): Promise<number> {
    this.running ??= this.measure().finally(() => {
      this.running = undefined;
    });
    return this.running;
  }

  private async measure(): Promise<number> {
    const file = await open(this.path, 'w', 0o600);
    try {
      let fastestMs = Number.POSITIVE_INFINITY;
      for (let sample = 0; sample < SAMPLES; sample++) {
        await file.write(PAGE);
        const startMs = performance.now();
        await file.datasync();
        fastestMs = Math.min(fastestMs, performance.now() - startMs);
      }
      return fastestMs;
    } finally {
      await file.close();
      await rm(this.path, { force: true });
    }
  }
}
