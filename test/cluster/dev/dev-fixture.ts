import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { killCommands } from '../../support/processes/command-process.ts';
import { freePortRange } from '../../support/processes/free-ports.ts';
import { until } from '../../support/until.ts';

export const READY = /The cluster is ready/;

export interface DevFixture {
  readonly folder: string;
  readonly dataDir: string;
  readonly port: number;
  /** The command line, starting with `dev`. */
  readonly args: string[];
  /** Returns the pids of the running nodes whose data is in this directory. */
  nodePids(): number[];
  nodesGone(): Promise<unknown>;
}

export async function devFixture(context: TestContext, nodes: number): Promise<DevFixture> {
  const folder = mkdtempSync(join(tmpdir(), 'flotilla-dev-'));
  const dataDir = join(folder, 'data');
  const port = await freePortRange(nodes);
  const nodePids = (): number[] =>
    readdirSync('/proc')
      .map(Number)
      .filter((pid) => commandLineOf(pid).includes(`serve\0--data-dir\0${folder}/`));
  const nodesGone = (): Promise<unknown> => until('all nodes have exited', () => nodePids().length === 0);
  context.after(async () => {
    await killCommands();
    await nodesGone();
    rmSync(folder, { recursive: true, force: true });
  });
  const args = ['dev', '--data-dir', dataDir, '--port-base', String(port), '--nodes', String(nodes)];
  return { folder, dataDir, port, args, nodePids, nodesGone };
}

function commandLineOf(pid: number): string {
  try {
    return readFileSync(`/proc/${pid}/cmdline`, 'utf8');
  } catch {
    return '';
  }
}
