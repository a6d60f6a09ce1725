import { readFileSync, writeFileSync } from 'node:fs';
import { cpuTimeUs } from '../../harness/cpu-time.ts';
import { sum } from '../../harness/figures.ts';

interface Usage {
  cpuMs: number;
  peakMiB: number;
}

const SAMPLE_MS = 200;

/** Measures the CPU time and peak memory of child processes by name, across their restarts. */
export class Meter {
  private readonly watched = new Map<number, { readonly name: string; cpuUs: number }>();
  private usage = new Map<string, Usage>();

  constructor() {
    setInterval(() => this.sample(), SAMPLE_MS).unref();
  }

  watch(name: string, pid: number): void {
    this.watched.set(pid, { name, cpuUs: 0 });
  }

  reset(): void {
    this.sample();
    this.usage = new Map();
    // This resets the kernel's high-water mark of resident memory.
    for (const pid of this.watched.keys()) writeFileSync(`/proc/${pid}/clear_refs`, '5');
  }

  read(): Usage & { readonly processes: Record<string, Usage> } {
    this.sample();
    const all = [...this.usage.values()];
    return {
      cpuMs: sum(all.map(({ cpuMs }) => cpuMs)),
      peakMiB: Math.max(0, ...all.map(({ peakMiB }) => peakMiB)),
      processes: structuredClone(Object.fromEntries(this.usage)),
    };
  }

  private sample(): void {
    for (const [pid, child] of this.watched) {
      try {
        const peakKiB = /VmHWM:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1] ?? 0;
        const cpuUs = cpuTimeUs(pid);
        const { cpuMs = 0, peakMiB = 0 } = this.usage.get(child.name) ?? {};
        this.usage.set(child.name, {
          cpuMs: cpuMs + (cpuUs - child.cpuUs) / 1000,
          peakMiB: Math.max(peakMiB, Number(peakKiB) / 1024),
        });
        child.cpuUs = cpuUs;
      } catch {
        // The process has exited.
        this.watched.delete(pid);
      }
    }
  }
}
