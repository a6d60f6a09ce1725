import type { ChildProcess } from 'node:child_process';

export interface BenchCluster {
  readonly hosts: string[];
  readonly children: ChildProcess[];
  readonly directory: string;
  kill(position: number, signal: NodeJS.Signals): Promise<void>;
  restart(position: number): void;
  ready(position: number): Promise<void>;
  stop(): Promise<void>;
}

export function startCluster(options?: {
  portBase?: number;
  size?: number;
  serverArguments?: string[];
  ca?: string;
}): Promise<BenchCluster>;

export function processorTimeUs(children: readonly ChildProcess[]): number;
